# An image with the mosaik command, for running "mosaik node". See docs/operate/deploy.md.
FROM golang:1.27-trixie AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -o /out/mosaik ./cmd/mosaik && mkdir /out/data

FROM gcr.io/distroless/static-debian13:nonroot
COPY --from=build /out/mosaik /mosaik
# A new named volume inherits the owner of this directory, which is the image's user.
COPY --from=build --chown=65532:65532 /out/data /data
EXPOSE 4001/tcp 4001/udp
ENTRYPOINT ["/mosaik"]
CMD ["node", "--help"]

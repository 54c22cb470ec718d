module github.com/mosaik-go/mosaik

go 1.27.0

require (
	github.com/HdrHistogram/hdrhistogram-go v1.4.0 // latency percentiles in the demo and the benchmarks, in constant memory
	github.com/KimMachineGun/automemlimit v1.0.2 // reads the memory limit of the process from cgroups v1 and v2
	github.com/anishathalye/porcupine v1.3.1 // tests: checks that histories are linearizable
	github.com/cockroachdb/datadriven v1.0.3 // tests: scripted tests of the consensus engine; the raft library uses it too
	github.com/cockroachdb/pebble/v2 v2.1.7 // the durable log store, only in groups/logstore/pebble: synced batches, checksums, range deletes that free space
	github.com/decred/dcrd/dcrec/secp256k1/v4 v4.4.1 // ES256K in tickets/jwt; libp2p uses it too
	github.com/dustin/go-humanize v1.1.0 // sizes such as 512MiB, plurals and thousands separators
	github.com/fxamacker/cbor/v2 v2.10.0 // codec.CBOR: deterministic encoding, and limits against hostile input
	github.com/golang-jwt/jwt/v5 v5.5.0 // tokens in tickets/jwt: small, no dependencies, and each algorithm can be used without its global table
	github.com/google/nftables v0.4.0 // tests: NAT routers in internal/testutil/netlab, without depending on the nft program
	github.com/insomniacslk/dhcp v0.0.0-20260901064844-234b97448fae // DHCP client, only in the init process of TDX images (cmd/mosaik/internal/guest/init): maintained, pure Go; no library package imports it
	github.com/libp2p/go-libp2p v0.55.0 // connections, only in internal/net/transport/p2p: TCP and QUIC behind one interface, with per-peer resource limits
	github.com/libp2p/go-yamux/v5 v5.1.0 // configures the multiplexer that libp2p uses on TCP
	github.com/multiformats/go-multiaddr v0.16.1 // libp2p's address type
	github.com/netresearch/go-cron v0.15.1 // collections.Cron: the maintained fork of robfig/cron, with no dependencies; v0.18 rejects expressions that may be stored, such as the hours 24-6
	github.com/prometheus/client_golang v1.25.0 // metrics, registered with the program's registerer
	github.com/quic-go/quic-go v0.67.0 // key types for libp2p's QUIC transport
	github.com/spf13/cobra v1.10.2 // the command: completion and help
	github.com/spf13/pflag v1.1.0 // cobra's flag package, for errors that name the invalid value
	github.com/tidwall/btree v1.8.2 // ordered rows of collections: constant-time copies for snapshots and iteration
	github.com/ulikunitz/xz v0.5.18 // LZMA in firmware, only in tickets/tdx/image: pure Go, no dependencies
	github.com/zeebo/blake3 v0.3.0 // ids, fingerprints and hashes: fast on large input, no allocations
	go.etcd.io/raft/v3 v3.7.0 // consensus, only in the engine, its messages, its simulator and the log stores: no I/O, with pre-vote, learners and ReadIndex
	go.opentelemetry.io/otel v1.48.0 // tracing: attributes, status codes and baggage
	go.opentelemetry.io/otel/sdk v1.48.0 // tests and examples: records spans
	go.opentelemetry.io/otel/trace v1.48.0 // tracing: the span API; programs choose the exporter
	go.uber.org/goleak v1.3.0 // tests: no goroutine outlives Close
	go.yaml.in/yaml/v3 v3.0.6 // tests: strict parsing of the Kubernetes manifest in the manual
	golang.org/x/crypto v0.62.0 // Argon2id for the network secret
	golang.org/x/net v0.65.0 // Multicast DNS messages, only in internal/net/rendezvous/mdns: a parser with bounded allocations on hostile input
	golang.org/x/sync v0.25.0 // errgroup: concurrent syncs in the durable log store, and concurrent reads of unique jobs
	golang.org/x/sys v0.51.0 // the host's addresses without netlink; socket options; tests: network namespaces
	golang.org/x/term v0.49.0 // terminal detection
	golang.org/x/text v0.45.0 // Unicode normalization of names, and the encodings of files
	golang.org/x/time v0.16.0 // rate limits
	google.golang.org/protobuf v1.36.12 // raft's messages, and protobuf messages in codec
	pgregory.net/rapid v1.3.0 // tests: property-based tests with shrinking
)

require (
	github.com/DataDog/zstd v1.5.7 // indirect
	github.com/RaduBerinde/axisds v0.1.0 // indirect
	github.com/RaduBerinde/btreemap v0.0.0-20250419174037-3d62b7205d54 // indirect
	github.com/beorn7/perks v1.0.1 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/cockroachdb/crlib v0.0.0-20241112164430-1264a2edc35b // indirect
	github.com/cockroachdb/errors v1.14.1 // indirect
	github.com/cockroachdb/logtags v0.0.0-20230118201751-21c54148d20b // indirect
	github.com/cockroachdb/redact v1.1.8 // indirect
	github.com/cockroachdb/swiss v0.0.0-20260820225851-333444432258 // indirect
	github.com/cockroachdb/tokenbucket v0.0.0-20230807174530-cc333fc44b06 // indirect
	github.com/davidlazar/go-crypto v0.0.0-20200604182044-b73af7476f6c // indirect
	github.com/filecoin-project/go-clock v0.1.0 // indirect
	github.com/getsentry/sentry-go v0.50.1 // indirect
	github.com/go-logr/logr v1.4.4 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	github.com/gogo/protobuf v1.3.2 // indirect
	github.com/golang/snappy v1.0.0 // indirect
	github.com/google/go-cmp v0.7.0 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/inconshreveable/mousetrap v1.1.0 // indirect
	github.com/ipfs/go-cid v0.6.2 // indirect
	github.com/jbenet/go-temp-err-catcher v0.1.0 // indirect
	github.com/josharian/native v1.2.0 // indirect
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/klauspost/cpuid/v2 v2.4.2 // indirect
	github.com/kr/pretty v0.3.1 // indirect
	github.com/kr/text v0.2.0 // indirect
	github.com/kylelemons/godebug v1.1.0 // indirect
	github.com/libp2p/go-buffer-pool v0.1.0 // indirect
	github.com/libp2p/go-flow-metrics v0.3.0 // indirect
	github.com/libp2p/go-netroute v0.4.0 // indirect
	github.com/libp2p/go-reuseport v0.4.0 // indirect
	github.com/marten-seemann/tcp v0.0.0-20210406111302-dfbc87cc63fd // indirect
	github.com/mdlayher/netlink v1.11.2 // indirect
	github.com/mdlayher/packet v1.2.0 // indirect
	github.com/mdlayher/socket v0.8.0 // indirect
	github.com/mikioh/tcpinfo v0.0.0-20190314235526-30a79bb1804b // indirect
	github.com/mikioh/tcpopt v0.0.0-20190314235656-172688c1accc // indirect
	github.com/minio/minlz v1.2.4 // indirect; v1.3 raises a module that users select in an older version, so go mod tidy would fail offline beside a clone
	github.com/mr-tron/base58 v1.3.1 // indirect
	github.com/multiformats/go-base32 v0.1.0 // indirect
	github.com/multiformats/go-base36 v0.2.0 // indirect
	github.com/multiformats/go-multiaddr-dns v0.6.0 // indirect
	github.com/multiformats/go-multiaddr-fmt v0.1.0 // indirect
	github.com/multiformats/go-multibase v0.3.0 // indirect
	github.com/multiformats/go-multicodec v0.10.0 // indirect
	github.com/multiformats/go-multihash v0.3.0 // indirect
	github.com/multiformats/go-multistream v0.6.1 // indirect
	github.com/multiformats/go-varint v0.1.0 // indirect
	github.com/munnerz/goautoneg v0.0.0-20191010083416-a7dc8b61c822 // indirect
	github.com/pandatix/go-abnf v0.6.0 // indirect
	github.com/pbnjay/memory v0.0.0-20210728143218-7b4eea64cf58 // indirect
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
	github.com/pkg/errors v0.9.1 // indirect
	github.com/pmezard/go-difflib v1.0.1-0.20181226105442-5d4384ee4fb2 // indirect
	github.com/prometheus/client_model v0.6.3 // indirect
	github.com/prometheus/common v0.75.0 // indirect
	github.com/prometheus/procfs v0.23.0 // indirect
	github.com/rogpeppe/go-internal v1.16.0 // indirect
	github.com/spaolacci/murmur3 v1.1.0 // indirect
	github.com/u-root/uio v0.0.0-20230220225925-ffce2a382923 // indirect
	github.com/x448/float16 v0.8.4 // indirect
	go.opentelemetry.io/auto/sdk v1.2.2 // indirect
	go.opentelemetry.io/otel/log v1.48.0 // indirect
	go.opentelemetry.io/otel/metric v1.48.0 // indirect
	golang.org/x/exp v0.0.0-20261113113407-e3970619a1a4 // indirect
	lukechampine.com/blake3 v1.5.3 // indirect
)

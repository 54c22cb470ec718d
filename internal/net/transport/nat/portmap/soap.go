package portmap

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	requestTimeout  = 3 * time.Second
	maxResponseSize = 256 << 10 // bounds a description or response in bytes, including its header
)

// result holds the output arguments of all actions that this package calls.
type result struct {
	Status   string `xml:"NewConnectionStatus"`
	External string `xml:"NewExternalIPAddress"`
	Client   string `xml:"NewInternalClient"`
	Port     string `xml:"NewInternalPort"`
	Lifetime string `xml:"NewLeaseDuration"`
}

// call invokes a SOAP action. arguments alternates between names and values. Output arguments that are missing or
// malformed are empty in the result.
func (u *upnp) call(ctx context.Context, action string, arguments ...string) (result, error) {
	var b bytes.Buffer
	fmt.Fprintf(&b, `<?xml version="1.0"?><s:Envelope xmlns:s="http://schemas.xmlsoap.org/soap/envelope/" `+
		`s:encodingStyle="http://schemas.xmlsoap.org/soap/encoding/"><s:Body><u:%s xmlns:u="%s">`, action, u.service)
	for i := 0; i < len(arguments); i += 2 {
		fmt.Fprintf(&b, "<%s>%s</%[1]s>", arguments[i], arguments[i+1])
	}
	fmt.Fprintf(&b, "</u:%s></s:Body></s:Envelope>", action)
	body, err := doHTTP(ctx, http.MethodPost, u.control, u.service+"#"+action, b.Bytes())
	var envelope struct {
		Body struct {
			Result result `xml:",any"`
		}
	}
	if err != nil || unmarshal(body, &envelope) != nil {
		return result{}, err
	}
	r := envelope.Body.Result
	for _, text := range []*string{&r.Status, &r.External, &r.Client, &r.Port, &r.Lifetime} {
		*text = strings.TrimSpace(*text)
	}
	return r, nil
}

// unmarshal parses XML in any encoding that extends ASCII. All values that this package reads are ASCII.
func unmarshal(body []byte, v any) error {
	d := xml.NewDecoder(bytes.NewReader(bytes.ToValidUTF8(body, []byte("?"))))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	return d.Decode(v)
}

func hostPort(u *url.URL) string { return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80")) }

// doHTTP sends an HTTP request and returns the response body. It avoids http.Client, which would add half a megabyte of
// code, such as HTTP/2, to every program that has a node.
func doHTTP(ctx context.Context, method string, at *url.URL, action string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", hostPort(at))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.SetDeadline(time.Now()) })()
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: mosaik\r\nConnection: close\r\n", method, at.RequestURI(), at.Host)
	if action != "" { // Some routers require this exact capitalization.
		fmt.Fprintf(&b, "Content-Type: text/xml; charset=\"utf-8\"\r\nSOAPAction: \"%s\"\r\nContent-Length: %d\r\n", action, len(body))
	}
	b.WriteString("\r\n")
	b.Write(body)
	if _, err := c.Write(b.Bytes()); err != nil {
		return nil, err
	}
	r := bufio.NewReader(io.LimitReader(c, maxResponseSize))
	response, err := http.ReadResponse(r, nil)
	for err == nil && response.StatusCode == http.StatusContinue { // Some routers send 100 Continue unsolicited.
		response, err = http.ReadResponse(r, nil)
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		return nil, responseError(response.Status, got)
	}
	return got, nil
}

// upnpError is a SOAP fault from the router.
type upnpError struct {
	Code        int    `xml:"Body>Fault>detail>UPnPError>errorCode"`
	Description string `xml:"Body>Fault>detail>UPnPError>errorDescription"`
}

func (e *upnpError) Error() string {
	return fmt.Sprintf("the router rejected the request with UPnP code %d", e.Code)
}

func responseError(status string, body []byte) error {
	var fault upnpError
	if unmarshal(body, &fault) == nil && fault.Code != 0 {
		return &fault
	}
	return fmt.Errorf("the router responded with status %.40q", status)
}

package httpclient

import (
	"context"
	"io"
	"net/http"
	"strings"
)

// openIcecastSource sends the header of an Icecast encoder's request on a new connection. If the origin accepts it, the
// response body is the connection, for the media.
//
// Any other server would parse the media as further requests, which admission control has not seen. Only a 200 that
// also ends the connection therefore counts (RFC 9112 §9.6), as Icecast's does.
func (t *syncTransport) openIcecastSource(ctx context.Context, req *http.Request) (*http.Response, error) {
	c, err := t.newConn(ctx)
	if err != nil {
		return nil, err
	}
	out := req.Clone(ctx)
	out.Close = true
	out.Header.Del("Expect") // an origin might send 100, and then await the media before its final response
	// Only with all three does net/http write neither Content-Length nor Transfer-Encoding.
	out.ContentLength, out.TransferEncoding, out.Body = -1, []string{"identity"}, io.NopCloser(strings.NewReader(""))
	b := &httpConnBody{conn: c}
	b.watch(ctx)
	res, err := c.exchange(out, func() {})
	if err != nil {
		return nil, b.end(err)
	}
	isAccepted := res.StatusCode == http.StatusOK && res.Close && res.TransferEncoding == nil
	if isAccepted {
		b.decoded, res.Body = c.r, icecastSourceBody{b}
	} else {
		b.decoded, res.Body = res.Body, b
	}
	return res, nil
}

// An icecastSourceBody is the connection of an encoder that the origin has accepted.
type icecastSourceBody struct{ *httpConnBody }

// Write implements [io.Writer].
func (b icecastSourceBody) Write(p []byte) (int, error) { return b.conn.stream.Write(p) }

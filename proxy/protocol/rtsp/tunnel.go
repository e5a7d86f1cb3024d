package rtsp

import (
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"
)

// TunnelContentType is the content type of both legs of an RTSP-over-HTTP tunnel.
const TunnelContentType = "application/x-rtsp-tunnelled"

// TunnelResponse is the response header for a tunnel's GET. The POST gets no response.
const TunnelResponse = "HTTP/1.0 200 OK\r\nServer: Weir\r\nConnection: close\r\nCache-Control: no-store\r\nPragma: " +
	"no-cache\r\n" +
	"Content-Type: " + TunnelContentType + "\r\n\r\n"

// errNoTunnel reports a POST without a matching GET, or a GET whose cookie is in use.
var errNoTunnel = errors.New("tunnel cookie is unknown or in use")

// A TunnelRegistry pairs the legs of RTSP-over-HTTP tunnels, which QuickTime introduced for players behind firewalls.
// The server sends in the response to a GET, and the client sends base64 in the body of a POST on another connection.
// Both carry the same session cookie. The zero value is ready to use.
type TunnelRegistry struct {
	mu   sync.Mutex
	open map[tunnelKey]*Tunnel
}

// A tunnelKey identifies a tunnel. It includes the address, because different clients may choose the same cookie.
type tunnelKey struct {
	from   netip.Addr
	cookie string
}

// Open registers a tunnel for the connection of a GET. The caller must write TunnelResponse only afterwards, because
// players send their POST as soon as they receive it.
func (ts *TunnelRegistry) Open(from netip.Addr, cookie string, get net.Conn) (*Tunnel, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	n := tunnelKey{from, cookie}
	if ts.open[n] != nil {
		return nil, errNoTunnel
	}
	if ts.open == nil {
		ts.open = map[tunnelKey]*Tunnel{}
	}
	t := &Tunnel{Conn: get, registry: ts, key: n}
	ts.open[n] = t
	return t, nil
}

// Join adds the connection of a POST to its tunnel, which then owns it. body reads what follows the request header.
// Players may start further POSTs, which are read in order.
func (ts *TunnelRegistry) Join(from netip.Addr, cookie string, post net.Conn, body io.Reader) error {
	ts.mu.Lock()
	t := ts.open[tunnelKey{from, cookie}]
	ts.mu.Unlock()
	if t == nil || !t.addPost(&tunnelPostDecoder{Conn: post, body: body}) {
		return errNoTunnel
	}
	return nil
}

// A Tunnel is a net.Conn for RTSP over HTTP. Writes go to the GET connection, and reads come from the POST connections.
type Tunnel struct {
	net.Conn // the GET connection
	registry *TunnelRegistry
	key      tunnelKey

	mu       sync.Mutex
	posts    []*tunnelPostDecoder // oldest first; Read uses the first
	deadline time.Time            // for reads
	closed   bool
}

const (
	// maxPosts is the maximum number of open POSTs per tunnel.
	maxPosts = 4
	// stalePostTimeout is how long the tunnel waits for data on a POST request once the client has opened a newer one.
	// A network failure may have left the old one open.
	stalePostTimeout = time.Second
)

// Read implements net.Conn.
func (t *Tunnel) Read(b []byte) (int, error) {
	for {
		post, err := t.currentPost()
		if err != nil {
			return 0, err
		}
		n, err := post.Read(b)
		if n > 0 || errors.Is(err, errBase64) || errors.Is(err, os.ErrDeadlineExceeded) && !t.hasNextPost() {
			return n, err
		}
		t.dropPost(post)
	}
}

// currentPost returns the HTTP POST request from which the tunnel reads the client's data. If none is open, it waits by
// reading the GET connection, until that connection closes or addPost interrupts the read.
func (t *Tunnel) currentPost() (*tunnelPostDecoder, error) {
	var ignored [64]byte
	for {
		if post := t.firstPost(); post != nil {
			return post, nil
		}
		if _, err := t.Conn.Read(ignored[:]); err != nil && !t.isWakeup(err) {
			return nil, err
		}
	}
}

// firstPost returns the tunnel's oldest open POST request, from which Read takes the client's data, or nil if none is
// open. It also sets the read deadline on the connection that will be read next.
func (t *Tunnel) firstPost() *tunnelPostDecoder {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.applyDeadline() //nolint:errcheck // the read reports it
	if len(t.posts) == 0 {
		return nil
	}
	return t.posts[0]
}

// applyDeadline sets the read deadline on the connection that Read uses. t.mu must be held.
func (t *Tunnel) applyDeadline() error {
	switch len(t.posts) {
	case 0:
		return t.Conn.SetReadDeadline(t.deadline)
	case 1:
		return t.posts[0].SetReadDeadline(t.deadline)
	}
	return t.posts[0].SetReadDeadline(time.Now().Add(stalePostTimeout))
}

// hasNextPost reports whether the client has opened another POST request after the one that the tunnel is reading.
func (t *Tunnel) hasNextPost() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.posts) > 1
}

// isWakeup reports whether a read of the tunnel's GET connection failed only because addPost interrupted it to announce
// a new POST request.
func (t *Tunnel) isWakeup(err error) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return errors.Is(err, os.ErrDeadlineExceeded) && len(t.posts) > 0
}

// addPost adds a POST request to those that the tunnel reads from. It returns false if the tunnel is closed or already
// has maxPosts of them.
func (t *Tunnel) addPost(post *tunnelPostDecoder) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || len(t.posts) == maxPosts {
		return false
	}
	t.posts = append(t.posts, post)
	t.applyDeadline()                       //nolint:errcheck // the read reports it
	t.Conn.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // wakes currentPost
	return true
}

// dropPost closes post, which must be the tunnel's oldest POST request, and removes it from the tunnel.
func (t *Tunnel) dropPost(post *tunnelPostDecoder) {
	post.Close() //nolint:errcheck // it has ended
	t.mu.Lock()
	defer t.mu.Unlock()
	t.posts = t.posts[1:]
}

// SetReadDeadline implements net.Conn.
func (t *Tunnel) SetReadDeadline(deadline time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deadline = deadline
	return t.applyDeadline()
}

// SetDeadline implements net.Conn.
func (t *Tunnel) SetDeadline(deadline time.Time) error {
	return errors.Join(t.SetReadDeadline(deadline), t.SetWriteDeadline(deadline))
}

// Close implements net.Conn.
func (t *Tunnel) Close() error {
	t.registry.mu.Lock()
	if t.registry.open[t.key] == t {
		delete(t.registry.open, t.key)
	}
	t.registry.mu.Unlock()
	t.mu.Lock()
	t.closed = true
	posts := slices.Clone(t.posts)
	t.mu.Unlock() // closing a TLS connection may block
	for _, post := range posts {
		post.Close() //nolint:errcheck // it is only read from
	}
	return t.Conn.Close()
}

// errBase64 reports a POST body that is not valid base64.
var errBase64 = errors.New("tunnel: not base64")

// A tunnelPostDecoder decodes the base64 body of a tunnel's POST. Clients may encode each message separately, so
// padding can occur anywhere.
type tunnelPostDecoder struct {
	net.Conn
	body    io.Reader
	quantum [4]byte // the current base64 quantum
	n       int     // bytes in quantum
	decoded [3]byte // the last decoded quantum
	left    []byte  // unread part of decoded
}

// Read implements io.Reader.
func (d *tunnelPostDecoder) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	total := copy(b, d.left)
	d.left = d.left[total:]
	var raw [1024]byte
	for total == 0 { // read at least one quantum, and no more than fits in b
		n, err := d.body.Read(raw[:min(len(raw), 4*max(1, len(b)/3)-d.n)])
		for _, x := range raw[:n] {
			if x == '\r' || x == '\n' {
				continue
			}
			d.quantum[d.n] = x
			if d.n++; d.n < len(d.quantum) {
				continue
			}
			d.n = 0
			size, bad := base64.StdEncoding.Decode(d.decoded[:], d.quantum[:])
			if bad != nil {
				return total, errBase64
			}
			done := copy(b[total:], d.decoded[:size])
			total += done
			d.left = d.decoded[done:size]
		}
		if err != nil && total == 0 { // otherwise the next Read returns it again
			return 0, err
		}
	}
	return total, nil
}

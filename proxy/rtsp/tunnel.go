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

// TunnelType is what both halves of a tunnel say that they carry.
const TunnelContentType = "application/x-rtsp-tunnelled"

// TunnelHead is the answer to the GET of a tunnel. The other half is never answered.
const TunnelResponse = "HTTP/1.0 200 OK\r\nServer: Weir\r\nConnection: close\r\nCache-Control: no-store\r\nPragma: no-cache\r\n" +
	"Content-Type: " + TunnelContentType + "\r\n\r\n"

// errNoTunnel is a POST without its GET, or a GET whose name another one has.
var errNoTunnel = errors.New("no such half of a tunnel")

// Tunnels are the viewers who speak RTSP over HTTP, as QuickTime began it and players behind firewalls do: what
// goes to them is the endless answer to a GET, and what they say comes in the body of a POST on another
// connection, in base64. Both name the same cookie.
type TunnelRegistry struct {
	mu   sync.Mutex
	open map[tunnelKey]*Tunnel
}

// A tunnelName is of one viewer: cookies of others may be the same.
type tunnelKey struct {
	from   netip.Addr
	cookie string
}

// Open makes a tunnel of the connection of a GET. TunnelHead is to be written to it first, and not before: players
// send their POST as soon as they have that.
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

// Join gives a tunnel the connection of a POST, which is the tunnel's from there on; body is what comes behind
// its header. Players may end one POST and begin another, which is read when the one before has said all.
func (ts *TunnelRegistry) Join(from netip.Addr, cookie string, post net.Conn, body io.Reader) error {
	ts.mu.Lock()
	t := ts.open[tunnelKey{from, cookie}]
	ts.mu.Unlock()
	if t == nil || !t.addPost(&postBody{Conn: post, body: body}) {
		return errNoTunnel
	}
	return nil
}

// A Tunnel is a connection over HTTP. It is written to by its GET, and read from by its POSTs.
type Tunnel struct {
	net.Conn // the GET's
	registry *TunnelRegistry
	key      tunnelKey

	mu       sync.Mutex
	posts    []*postBody // in the order in which they came; the first one is read from
	deadline time.Time   // the read deadline
	closed   bool
}

const (
	// maxPosts is how many POSTs a tunnel has at once: the one that is read, and those that have come since.
	maxPosts = 4
	// lastWords is how long a POST may be silent that has a successor. One that has ended is read to its end at
	// once; a network that has gone may have left it open.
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

// upload returns what is read from. While there is none it waits for the next one, or the end of the GET, on
// which nothing else is to come.
func (t *Tunnel) currentPost() (*postBody, error) {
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

// first is the POST to be read from, nil for none.
func (t *Tunnel) firstPost() *postBody {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.applyDeadline() //nolint:errcheck // the read says it
	if len(t.posts) == 0 {
		return nil
	}
	return t.posts[0]
}

// arm sets the deadline of what is read from; mu is held.
func (t *Tunnel) applyDeadline() error {
	switch len(t.posts) {
	case 0:
		return t.Conn.SetReadDeadline(t.deadline)
	case 1:
		return t.posts[0].SetReadDeadline(t.deadline)
	}
	return t.posts[0].SetReadDeadline(time.Now().Add(stalePostTimeout))
}

// succeeded reports whether another POST has come behind the one that is read from.
func (t *Tunnel) hasNextPost() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.posts) > 1
}

// woken reports whether a read of the GET has ended because a POST has come.
func (t *Tunnel) isWakeup(err error) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return errors.Is(err, os.ErrDeadlineExceeded) && len(t.posts) > 0
}

// take adds a POST; false if the tunnel is closed, or has too many.
func (t *Tunnel) addPost(post *postBody) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || len(t.posts) == maxPosts {
		return false
	}
	t.posts = append(t.posts, post)
	t.applyDeadline()                       //nolint:errcheck // the read says it
	t.Conn.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // who waits there looks again
	return true
}

// drop ends the POST that was read from.
func (t *Tunnel) dropPost(post *postBody) {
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
		post.Close() //nolint:errcheck // it only brings requests
	}
	return t.Conn.Close()
}

// errBase64 is wrapped in what a POST brings that cannot be read.
var errBase64 = errors.New("tunnel: not base64")

// An upload is a POST's connection, whose body is read in the clear. Each message in it may be encoded by
// itself: there may be padding anywhere.
type postBody struct {
	net.Conn
	body    io.Reader
	quantum [4]byte // of base64
	n       int     // how much of it has come
	decoded [3]byte // what a group holds, and is not read yet
	left    []byte  // of clear
}

// Read implements io.Reader.
func (u *postBody) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	total := copy(b, u.left)
	u.left = u.left[total:]
	var raw [1024]byte
	for total == 0 { // a group at least, and no more than there is room for
		n, err := u.body.Read(raw[:min(len(raw), 4*max(1, len(b)/3)-u.n)])
		for _, x := range raw[:n] {
			if x == '\r' || x == '\n' {
				continue
			}
			u.quantum[u.n] = x
			if u.n++; u.n < len(u.quantum) {
				continue
			}
			u.n = 0
			size, bad := base64.StdEncoding.Decode(u.decoded[:], u.quantum[:])
			if bad != nil {
				return total, errBase64
			}
			done := copy(b[total:], u.decoded[:size])
			total += done
			u.left = u.decoded[done:size]
		}
		if err != nil && total == 0 { // else it comes again
			return 0, err
		}
	}
	return total, nil
}

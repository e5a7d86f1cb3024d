// Package rtcclient is a light client of WHEP and WHIP, for load tests and tests. It connects to the first candidate of
// the answer, gathers none of its own, and decodes nothing.
package rtcclient

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/pion/stun/v4"

	"weir/proxy"
	"weir/proxy/format/dtlssrtp"
	"weir/proxy/sys/udp"
)

// Options configure a Client.
type Options struct {
	URL     string // of the endpoint
	HTTP    *http.Client
	Header  http.Header // of the POST request; may be nil
	Network string      // "udp" or "tcp"
	Publish bool
	Passive bool // offer a=setup:passive, as ffmpeg does

	// OnPacket gets each SRTP and SRTCP packet as it has arrived, and decrypted. plain is nil for a duplicate. Both are
	// valid only during the call.
	OnPacket func(encrypted, plain []byte)
}

// A Client is one session.
type Client struct {
	Response *http.Response // to the offer; its body is Answer
	Answer   string

	opt             Options
	ufrag, password string
	conn            net.Conn
	dtls            *dtlssrtp.Conn
	checked, keyed  chan struct{} // closed after ICE, and after DTLS
	ctx             context.Context
	stop            context.CancelCauseFunc
	running         sync.WaitGroup

	mu   sync.Mutex
	keys *dtlssrtp.Keys
}

var (
	identity  = sync.OnceValues(dtlssrtp.NewIdentity)
	errClosed = errors.New("the server has closed the connection")
)

// Offer creates a session. The caller must close it.
func Offer(ctx context.Context, opt Options) (*Client, error) {
	id, err := identity()
	if err != nil {
		return nil, err
	}
	c := &Client{
		opt: opt, ufrag: rand.Text()[:8], password: rand.Text(),
		checked: make(chan struct{}), keyed: make(chan struct{}),
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, opt.URL, strings.NewReader(c.offer(id)))
	if err != nil {
		return nil, err
	}
	if opt.Header != nil {
		req.Header = opt.Header.Clone()
	}
	req.Header.Set("Content-Type", "application/sdp")
	if c.Response, err = opt.HTTP.Do(req); err != nil {
		return nil, errors.Unwrap(err) // without the URL, which may hold a token
	}
	defer c.Response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(c.Response.Body, 64<<10))
	if c.Answer = string(body); err != nil || c.Response.StatusCode != http.StatusCreated {
		return nil, cmp.Or(err, fmt.Errorf("status %d: %.200s", c.Response.StatusCode, strings.TrimSpace(c.Answer)))
	}
	c.ctx, c.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	return c, nil
}

// Connect performs ICE and the DTLS handshake.
func (c *Client) Connect(ctx context.Context) error {
	id, _ := identity() // Offer has checked it
	peer, err := dtlssrtp.ParseFingerprint(attribute(c.Answer, "fingerprint"))
	if err != nil {
		return err
	}
	if c.conn, err = new(net.Dialer).DialContext(ctx, c.opt.Network, candidate(c.Answer, c.opt.Network)); err != nil {
		return err
	}
	if socket, ok := c.conn.(*net.UDPConn); ok {
		udp.SetReceiveBuffer(socket, 1<<20)
	}
	c.dtls = dtlssrtp.NewConn(dtlssrtp.Config{
		Identity: id, Peer: peer, IsClient: attribute(c.Answer, "setup") != "active",
		Send: c.send, OnClose: func() { c.stop(errClosed) },
	})
	c.running.Go(func() { c.stop(c.read()) })
	c.running.Go(c.sendChecks)
	select {
	case <-c.checked:
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	case <-ctx.Done():
		return fmt.Errorf("ICE: %w", ctx.Err())
	}
	keys, err := c.dtls.Handshake(ctx)
	if err == nil {
		c.keys = keys
		close(c.keyed)
	}
	return err
}

// Context is done when the connection has ended, with the cause.
func (c *Client) Context() context.Context { return c.ctx }

// Write encrypts and sends an RTP or RTCP packet. It is safe for concurrent use once Connect has succeeded.
func (c *Client) Write(pkt []byte) {
	c.mu.Lock()
	encrypted := c.keys.Encrypt(append(make([]byte, 0, len(pkt)+dtlssrtp.Overhead), pkt...))
	c.mu.Unlock()
	c.send(encrypted)
}

// Location returns the URL of the session.
func (c *Client) Location() *url.URL {
	u, _ := c.Response.Location()
	return u
}

// Close ends the session with a DTLS alert, as a browser does when its tab is closed.
func (c *Client) Close() {
	c.stop(context.Canceled)
	if c.conn != nil {
		c.dtls.Close()
		c.conn.Close()
	}
	c.running.Wait()
}

func (c *Client) send(pkt []byte) {
	if c.opt.Network == "tcp" {
		pkt = append(binary.BigEndian.AppendUint16(nil, uint16(len(pkt))), pkt...)
	}
	c.conn.Write(pkt) //nolint:errcheck // reading fails too
}

// sendChecks sends connectivity checks at about the intervals of a browser.
func (c *Client) sendChecks() {
	for interval := 50 * time.Millisecond; ; interval = min(2*interval, 2500*time.Millisecond) {
		c.send(stun.MustBuild(stun.TransactionID, stun.BindingRequest,
			stun.NewUsername(attribute(c.Answer, "ice-ufrag")+":"+c.ufrag),
			stun.RawAttribute{Type: stun.AttrPriority, Value: []byte{0x6e, 0, 0, 1}},
			stun.RawAttribute{Type: stun.AttrICEControlling, Value: make([]byte, 8)},
			stun.RawAttribute{Type: stun.AttrUseCandidate},
			stun.NewShortTermIntegrity(attribute(c.Answer, "ice-pwd")), stun.Fingerprint).Raw)
		if !proxy.Sleep(c.ctx, interval) {
			return
		}
	}
}

// maxEarly is how many packets may arrive before the end of the handshake.
const maxEarly = 256

func (c *Client) read() error {
	next, buf, plain := c.reader(), make([]byte, 2048), make([]byte, 2048)
	markChecked := sync.OnceFunc(func() { close(c.checked) })
	var queue [][]byte
	for {
		n, err := next(buf)
		if err != nil {
			return err
		}
		switch pkt := buf[:n]; dtlssrtp.KindOf(pkt) {
		case dtlssrtp.STUN:
			if c.handleSTUN(pkt) {
				markChecked()
			}
		case dtlssrtp.DTLS:
			c.dtls.Deliver(pkt)
		default:
			queue = append(queue, pkt)
		}
		select {
		case <-c.keyed:
			for _, pkt := range queue {
				c.opt.OnPacket(pkt, c.decrypt(plain, pkt))
			}
			queue = queue[:0]
		default:
			queue, buf = queue[:min(len(queue), maxEarly)], make([]byte, len(buf))
		}
	}
}

func (c *Client) decrypt(buf, pkt []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.keys.Decrypt(buf, pkt)
}

// reader returns the function that reads one packet.
func (c *Client) reader() func([]byte) (int, error) {
	if c.opt.Network != "tcp" {
		return c.conn.Read
	}
	r := bufio.NewReaderSize(c.conn, 16<<10)
	return func(buf []byte) (int, error) {
		if _, err := io.ReadFull(r, buf[:2]); err != nil {
			return 0, err
		}
		n := int(binary.BigEndian.Uint16(buf))
		if n > len(buf) {
			return 0, io.ErrShortBuffer
		}
		return io.ReadFull(r, buf[:n])
	}
}

// handleSTUN answers a check of the server, and reports whether pkt is the answer to one of ours.
func (c *Client) handleSTUN(pkt []byte) (isAnswer bool) {
	m := &stun.Message{Raw: pkt}
	if m.Decode() != nil {
		return false
	}
	integrity := stun.NewShortTermIntegrity(c.password)
	if m.Type == stun.BindingRequest && integrity.Check(m) == nil {
		host, _, _ := net.SplitHostPort(c.conn.RemoteAddr().String())
		c.send(stun.MustBuild(stun.NewTransactionIDSetter(m.TransactionID), stun.BindingSuccess,
			&stun.XORMappedAddress{IP: net.ParseIP(host)}, integrity, stun.Fingerprint).Raw)
	}
	return m.Type == stun.BindingSuccess
}

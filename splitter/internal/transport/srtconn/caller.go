package srtconn

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/datarhei/gosrt/packet"
)

// handshakeInterval is how often a caller repeats a handshake that has had no response.
const handshakeInterval = 250 * time.Millisecond

// A Call says whom a caller connects to.
type Call struct {
	Addr       netip.AddrPort
	StreamID   string
	Passphrase string // empty for no encryption
	KeySize    int    // in bytes; 0 means the size that the listener advertises, or else 16
}

// A caller performs the handshake (§4.3.1) on the goroutine that reads its socket.
type caller struct {
	socket Socket
	cfg    Config
	call   Call
	route  Route
	start  time.Time
	keys   *keyring
	done   chan struct{} // closed when conn or err is set

	mu      sync.Mutex
	request packet.CIFHandshake // the conclusion; it has no cookie during the induction
	stray   netip.AddrPort      // another address than the listener's from which a response has come
	conn    *Conn
	err     error
}

// Dial connects to a listener, and takes over the socket: it closes it when it fails, or with the connection. ctx
// bounds only the handshake. A refusal is returned as a Rejection.
func Dial(ctx context.Context, s Socket, to Call, cfg Config) (*Conn, error) {
	c := &caller{socket: s, cfg: cfg, call: to, route: Route{Remote: to.Addr}, start: time.Now()}
	c.done = make(chan struct{})
	c.request = newHandshake(packet.HSTYPE_INDUCTION, randomID(), randomID(), c.route)
	c.request.IsRequest, c.request.HasHS, c.request.SRTHS = true, true, newExtension(cfg.Latency)
	c.request.HasSID, c.request.StreamId = true, to.StreamID
	var reader sync.WaitGroup
	reader.Go(func() { readPackets(s, cfg.Log, c.dispatch) })
	release := sync.OnceFunc(func() { s.Close(); reader.Wait() })
	conn, err := c.await(ctx)
	if err != nil {
		release()
		return nil, err
	}
	conn.release = release
	return conn, nil
}

func (c *caller) await(ctx context.Context) (*Conn, error) {
	for {
		if conn, err := c.poll(ctx); conn != nil || err != nil {
			return conn, err
		}
		select {
		case <-time.After(handshakeInterval):
		case <-c.done:
		case <-ctx.Done():
		}
	}
}

// poll returns the outcome of the handshake, or else sends the current request.
func (c *caller) poll(ctx context.Context) (*Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.conn != nil, c.err != nil:
	case ctx.Err() != nil && c.stray.IsValid():
		c.err = fmt.Errorf("the SRT handshake is answered only from another address, %v: %w", c.stray, ctx.Err())
	case ctx.Err() != nil:
		c.err = fmt.Errorf("no response to the SRT handshake: %w", ctx.Err())
	default:
		c.sendRequest()
	}
	return c.conn, c.err
}

func (c *caller) sendRequest() {
	h := c.request
	if h.HandshakeType == packet.HSTYPE_INDUCTION {
		h.Version, h.HasHS, h.HasSID = 4, false, false
	}
	c.socket.Write(c.route, marshalHandshake(h, 0, c.start))
}

func (c *caller) dispatch(p packet.Packet, from Route) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case p.Header().DestinationSocketId != c.request.SRTSocketId, c.err != nil:
	case c.conn != nil:
		c.conn.handle(p, from)
	case from.Remote != c.route.Remote:
		c.stray = from.Remote
	case isHandshake(p):
		c.conn, c.err = c.handleResponse(p.Data())
		if c.conn != nil || c.err != nil {
			close(c.done)
		}
	}
}

// handleResponse returns neither a connection nor an error while the handshake goes on.
func (c *caller) handleResponse(body []byte) (*Conn, error) {
	h, err := parseHandshake(body)
	switch {
	case err != nil:
		return nil, err
	case h.HandshakeType.IsRejection():
		return nil, rejectionOf(h.HandshakeType)
	case h.HandshakeType == packet.HSTYPE_WAVEHAND:
		return nil, errRendezvous
	case h.HandshakeType != c.request.HandshakeType:
		return nil, nil
	case h.HandshakeType == packet.HSTYPE_INDUCTION && (h.Version != 5 || h.ExtensionField != magic):
		return nil, rejectVersion
	case h.HandshakeType == packet.HSTYPE_INDUCTION:
		return nil, c.conclude(h)
	case h.check() != 0:
		return nil, h.check()
	case h.HasKM != c.request.HasKM:
		return nil, RejectUnsecure
	case h.HasKM && !bytes.Equal(h.SRTKM.Wrap, c.request.SRTKM.Wrap):
		return nil, RejectBadSecret
	}
	p := h.peer(c.route, c.cfg)
	p.firstSeq = c.request.InitialPacketSequenceNumber.Val()
	return newConn(c.socket, p, c.keys, c.cfg, c.start), nil
}

// conclude answers the induction response with the conclusion request (§4.3.1.2).
func (c *caller) conclude(induction *handshake) (err error) {
	if c.call.Passphrase != "" {
		advertised := 8 * int(induction.EncryptionField)
		if advertised != 24 && advertised != 32 {
			advertised = 16
		}
		c.keys, c.request.SRTKM, err = newKeyring(c.call.Passphrase, cmp.Or(c.call.KeySize, advertised))
		if err != nil {
			return err
		}
		c.request.HasKM = true
	}
	c.request.HandshakeType, c.request.SynCookie = packet.HSTYPE_CONCLUSION, induction.SynCookie
	c.sendRequest()
	return nil
}

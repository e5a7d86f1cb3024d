package rtsp

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
)

const (
	// recordTimeout is how long a publisher may take from ANNOUNCE to RECORD.
	recordTimeout = 10 * time.Second
	// recordBufferSize is the size of a publisher's read buffer.
	recordBufferSize = 32 << 10
	// recordMethods is the Public header on a publisher's connection.
	recordMethods = "OPTIONS, ANNOUNCE, SETUP, RECORD, PAUSE, GET_PARAMETER, SET_PARAMETER, TEARDOWN"
)

var (
	errTeardown  = fmt.Errorf("the publisher sent TEARDOWN: %w", publish.ErrEnded)
	errNoRequest = errors.New("expected a request")
)

// A recordConn is the connection of a publisher: ANNOUNCE, a SETUP for each track, RECORD, and then media (RFC 2326
// §14.6). It has one session, which ends with it. From RECORD on it is a live.Source.
type recordConn struct {
	server  *Server
	conn    *proxy.RTSPConn
	in      *wire.Reader
	log     *zap.Logger
	session string

	tracks []*recordTrack // after RECORD, only those that were set up
	sdp    *sdp.Session   // nil before RECORD

	hasDatagrams atomic.Bool // an RTP packet has arrived over UDP
}

// serveRecord serves a connection whose first request is an authorized ANNOUNCE.
func (s *Server) serveRecord(ctx context.Context, rc *proxy.RTSPConn) {
	defer rc.Close()
	c := &recordConn{server: s, conn: rc, in: wire.NewReader(bufio.NewReaderSize(rc, recordBufferSize))}
	defer c.Close()
	_, err := c.in.Next() // rc.First again
	if err == nil {
		c.tracks, err = parseAnnouncement(rc.First.Body)
	}
	if err != nil {
		s.cfg.Publishers.NoteRefusal(rc.Viewer, err)
		s.cfg.Recorder.Refuse(rc.Viewer, rc.First.Method, badRecordRequest(err))
		c.respond(rc.First, nil, badRecordRequest(err)) //nolint:errcheck // closing anyway
		return
	}
	p, err := s.cfg.Publishers.Admit(ctx, rc.Viewer)
	if err != nil {
		c.respond(rc.First, nil, err) //nolint:errcheck // closing anyway
		return
	}
	defer p.Close()
	defer context.AfterFunc(p.Context(), func() { rc.Close() })()
	c.log = p.Log()
	if err := c.negotiate(); err != nil {
		c.log.Info("publisher left before RECORD", zap.Error(withoutInput(err)))
		return
	}
	p.Run(c) //nolint:errcheck // it logs the cause
}

func badRecordRequest(err error) error {
	return &proxy.Refusal{Reason: proxy.BadRequest, Detail: err.Error(), Err: err}
}

// withoutInput hides what a malformed message contained, since that may be a stream key.
func withoutInput(err error) error {
	if errors.Is(err, wire.ErrMalformed) {
		return wire.ErrMalformed
	}
	return err
}

// negotiate accepts the ANNOUNCE, and serves requests up to RECORD.
func (c *recordConn) negotiate() error {
	err := errors.Join(c.conn.SetReadDeadline(time.Now().Add(recordTimeout)), c.respond(c.conn.First, nil, nil))
	for err == nil && c.sdp == nil {
		var m any
		if m, err = c.in.Next(); err == nil {
			err = c.serve(m, nil)
		}
	}
	if err != nil {
		return err
	}
	return c.conn.SetReadDeadline(time.Time{})
}

// serve handles a message. to is nil before RECORD.
func (c *recordConn) serve(m any, to live.Sink) error {
	switch m := m.(type) {
	case *wire.Request:
		header, refusal := c.handle(m)
		if err := c.respond(m, header, refusal); err != nil || m.Method != "TEARDOWN" || refusal != nil {
			return err
		}
		return errTeardown
	case *wire.Frame:
		for i, t := range c.tracks {
			if which := slices.Index(t.channels[:], int(m.Channel)); which >= 0 && to != nil {
				t.observe(m.Payload, which == 1)
				deliver(to, i, m.Payload, which == 1)
			}
		}
		return nil
	}
	return errNoRequest
}

// deliver passes an RTP packet or a sender report of a track to a sink.
func deliver(to live.Sink, track int, pkt []byte, isRTCP bool) {
	if !isRTCP {
		to.Packet(track, pkt, time.Now())
	} else if _, ntp, ts, ok := rtp.ParseSenderReport(pkt); ok {
		to.Report(track, ntp, ts)
	}
}

// handle returns the additional headers of the response to req, or a refusal. The ANNOUNCE has authorized the whole
// connection, so no later URL can select another path. Nor can a Session header, which is ignored: libstreaming sends
// "null", and then only the digits of the ID.
func (c *recordConn) handle(req *wire.Request) (wire.Header, error) {
	switch req.Method {
	case "OPTIONS":
		return wire.Header{{Name: "Public", Value: recordMethods}}, nil
	case "SETUP":
		return c.setUp(req)
	case "RECORD":
		return nil, c.record()
	case "PAUSE", "TEARDOWN", "GET_PARAMETER", "SET_PARAMETER": // a paused publisher is a silent one
		return nil, nil
	case "ANNOUNCE", "DESCRIBE", "PLAY":
		return nil, &proxy.Refusal{Reason: proxy.WrongState}
	}
	return nil, &proxy.Refusal{Reason: proxy.BadMethod}
}

// respond writes the response to req: the refusal if there is one, and otherwise 200 with the header.
func (c *recordConn) respond(req *wire.Request, header wire.Header, refusal error) error {
	res := &wire.Response{Code: 200, Phrase: "OK"}
	if refusal != nil {
		r := proxy.Refused(refusal)
		if res = r.Response(req); r.Detail != "" { // encoders show only the phrase
			res.Phrase += fmt.Sprintf(": %.200s", strings.Join(strings.Fields(r.Detail), " "))
		}
	} else if res.Header.Add("CSeq", req.Header.Get("CSeq")); c.session != "" {
		res.Header.Add("Session", c.session) // some encoders fail unless it comes before Transport
	}
	res.Header = append(res.Header, header...)
	res.Header.Add("Server", "Weir")
	return c.write(res.Append(nil))
}

// write sends a message in one call, so that a receiver report cannot come between its parts.
func (c *recordConn) write(b []byte) error {
	if err := c.conn.SetWriteDeadline(time.Now().Add(c.server.cfg.WriteTimeout)); err != nil {
		return err
	}
	_, err := c.conn.Write(b)
	return err
}

// setUp chooses the transport of a track. Every mode is taken for RECORD, which encoders also call "receive".
func (c *recordConn) setUp(req *wire.Request) (wire.Header, error) {
	t := findTrack(c.tracks, req.URL)
	switch {
	case c.sdp != nil || t != nil && t.isSetUp():
		return nil, &proxy.Refusal{Reason: proxy.WrongState}
	case t == nil:
		return nil, &proxy.Refusal{Reason: proxy.NotFound, Detail: "no track of the SDP has this control URL"}
	}
	for _, offer := range rtsp.ParseTransports(req.Header.Get("Transport")) {
		if offer.Multicast || offer.Garbled || !strings.EqualFold(offer.Profile, "RTP/AVP") {
			continue
		}
		if chosen, ok := c.accept(t, offer); ok {
			if c.session == "" {
				c.session = rand.Text()
			}
			return wire.Header{{Name: "Transport", Value: chosen + ";mode=record"}}, nil
		}
	}
	return nil, &proxy.Refusal{Reason: proxy.BadTransport}
}

// accept sets a track up with a transport if it can, and returns the transport for the response. UDP is refused under
// TLS, and behind a load balancer, whose address the publisher would send to.
func (c *recordConn) accept(t *recordTrack, offer rtsp.Transport) (chosen string, ok bool) {
	if offer.TCP {
		if offer.Channels == rtsp.NoPair {
			first := 2 * slices.Index(c.tracks, t)
			offer.Channels = [2]int{first, first + 1}
		}
		for _, other := range c.tracks {
			if slices.Contains(other.channels[:], offer.Channels[0]) ||
				slices.Contains(other.channels[:], offer.Channels[1]) {
				return "", false
			}
		}
		t.channels = offer.Channels
		return offer.String(), true
	}
	local := c.conn.DialedAddr()
	if offer.Ports == rtsp.NoPair || c.conn.Viewer.Secure || c.server.cfg.UDP == nil || !local.IsValid() {
		return "", false
	}
	if err := t.listen(local); err != nil {
		c.log.Warn("cannot receive UDP from a publisher", zap.Error(err))
		return "", false
	}
	reportTo := netip.AddrPortFrom(c.conn.Viewer.Addr.Addr(), uint16(offer.Ports[1]))
	t.reportTo.Store(&reportTo)
	return fmt.Sprintf("%s;server_port=%d-%d", offer, t.ports.Port(), t.ports.Port()+1), true
}

// record fixes the tracks. A RECORD after a PAUSE changes nothing.
func (c *recordConn) record() (err error) {
	if c.sdp != nil {
		return nil
	}
	if c.session == "" {
		return &proxy.Refusal{Reason: proxy.WrongState, Detail: "no track is set up"}
	}
	c.tracks = slices.DeleteFunc(c.tracks, func(t *recordTrack) bool { return !t.isSetUp() })
	if c.sdp, err = describeTracks(c.tracks); err != nil {
		return badRecordRequest(err)
	}
	return nil
}

// Features implements live.Source.
func (*recordConn) Features() live.SourceFeatures { return live.SourceFeatures{} }

// Description implements live.Source.
func (c *recordConn) Description() *sdp.Session { return c.sdp }

// Run implements live.Source.
func (c *recordConn) Run(ctx context.Context, to live.Sink) error {
	defer context.AfterFunc(ctx, func() { c.conn.Close() })()
	defer c.receiveUDP(to)()
	defer c.startReports()()
	for {
		m, err := c.in.Next()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded) && c.hasDatagrams.Load():
			continue // the front's idle timeout; encoders that use UDP may send no keepalives
		case err == nil:
			err = c.serve(m, to)
		}
		if err != nil {
			return withoutInput(err)
		}
	}
}

// Close implements live.Source. It releases the UDP ports.
func (c *recordConn) Close() {
	for _, t := range c.tracks {
		t.ports.Close()
	}
}

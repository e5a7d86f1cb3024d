package udp

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/proxy/textfile"
	"weir/proxy/udp"
	"weir/splitter/internal/fetch"
	"weir/splitter/internal/live"
)

// A session is RTP that somebody sends without being asked, as a description has it. Each medium comes to a port of its
// own, and reports to another one.
type session struct {
	what   *sdp.Session
	log    *zap.Logger
	conns  []*net.UDPConn
	media  []*ear
	clocks *relation
	ears   sync.WaitGroup
	news   chan struct{}             // of one: something has come for the first time
	to     atomic.Pointer[live.Sink] // nil before Run
	ended  chan error                // of one
}

var _ live.Source = (*session)(nil)

func newSession(what *sdp.Session) *session {
	return &session{what: what, clocks: newRelation(what), news: make(chan struct{}, 1), ended: make(chan error, 1)}
}

// SDPFormat reads an SDP file from an HTTP server, and receives the streams that it describes.
var SDPFormat = fetch.Format{
	Matches: (*fetch.Response).IsSDP,
	Open: func(ctx context.Context, res *fetch.Response) (live.Source, error) {
		defer res.Cancel()
		text, err := textfile.Read(res.Reader, textfile.SmallLimit)
		if err != nil {
			return nil, fetch.PreferTimeout(ctx, err)
		}
		return openDescribed(ctx, text, "", res.Client.Log)
	},
}

// OpenSDPFile implements live.OpenFunc for file:// URLs.
func OpenSDPFile(ctx context.Context, l *proxy.Link, o live.OpenOptions) (live.Source, error) {
	text, err := textfile.ReadFile(l.URL.Path, textfile.SmallLimit)
	if err != nil {
		return nil, err
	}
	return openDescribed(ctx, text, l.URL.Query().Get("interface"), o.Log)
}

// openDescribed joins what a description names, on an interface if one is named, and waits for the first packet.
func openDescribed(ctx context.Context, text []byte, on string, log *zap.Logger) (live.Source, error) {
	what, err := sdp.ParseFile(textfile.Clean(text))
	if err != nil {
		return nil, live.BadSourcef("%w", err)
	}
	if at, _ := what.Destination(0); len(what.Media) == 1 && rtp.CodecOf(what.Media[0].Encoding) == rtp.MP2T {
		return openIntake(ctx, udp.ListenConfig{At: at.At, From: at.From, Interface: on})
	}
	s := newSession(what)
	s.log = log
	for i := range what.Media {
		if err := s.listen(i, on); err != nil {
			s.Close()
			return nil, err
		}
	}
	if err := s.await(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// reportsWithin is how long the senders' reports are waited for, which relate sound and pictures best: some senders gather
// half a second of sound. Their interval is 5 s, half as much or half as much again, divided by 1.218 (RFC 3550 §6.3.1).
const reportsWithin = 6200 * time.Millisecond

// await returns when something comes, and of several media when all have been related, or should have been.
func (s *session) await(ctx context.Context) error {
	within := reportsWithin
	if end, ok := ctx.Deadline(); ok {
		within = min(within, time.Until(end)*9/10)
	}
	late := time.NewTimer(within)
	defer late.Stop()
	for overdue := false; ; {
		if came, related := s.clocks.known(); came > 0 && (overdue || len(s.media) == 1 || related == len(s.media)) {
			return nil
		}
		select {
		case <-s.news:
		case <-late.C:
			overdue = true
		case err := <-s.ended:
			return err
		case <-ctx.Done():
			return fmt.Errorf("nothing comes of what the SDP file names: %w", ctx.Err())
		}
	}
}

// An ear hears one medium.
type ear struct {
	s      *session
	medium int
	from   netip.Addr
	sender atomic.Uint64 // of the packets, as senderOf has it
	order  rtp.ReorderBuffer
}

func (s *session) listen(medium int, on string) error {
	at, err := s.what.Destination(medium)
	if err != nil {
		return err
	}
	e := &ear{s: s, medium: medium, from: at.From}
	s.media = append(s.media, e)
	for _, port := range slices.Compact([]uint16{at.At.Port(), at.RTCP}) {
		conn, err := udp.ListenConfig{At: netip.AddrPortFrom(at.At.Addr(), port), From: at.From, Interface: on}.Listen()
		if err != nil {
			return err
		}
		s.conns = append(s.conns, conn)
		media := port == at.At.Port()
		s.ears.Go(func() { e.hear(conn, media) })
	}
	return nil
}

// hear takes what comes to a port until that is closed: media at one port only, since another medium's may come to the one for
// reports.
func (e *ear) hear(conn *net.UDPConn, media bool) {
	defer proxy.Recover(e.s.log, proxy.ScopeSource, e.s.fail)
	buf := make([]byte, maxDatagram)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			e.s.fail(err)
			return
		}
		if b := buf[:n]; !e.from.IsValid() || from.Addr().Unmap() == e.from {
			if ssrc, ntp, ts, ok := rtp.ParseSenderReport(b); ok {
				e.learn(told{ssrc, ntp, ts, rtp.CNAME(b) != ""})
			} else if media {
				e.take(b, time.Now())
			}
		}
	}
}

func (e *ear) learn(t told) {
	news := e.s.clocks.report(e.medium, t)
	if to := e.s.to.Load(); to != nil {
		for medium, t := range news {
			(*to).Report(medium, t.ntp, t.ts)
		}
	}
	e.s.tell()
}

func (e *ear) take(b []byte, now time.Time) {
	if rtp.Payload(b) == nil || !e.s.what.Media[e.medium].CarriesMedia(b[1]&0x7f) { // ports may be shared
		return
	}
	to, sender := e.s.to.Load(), senderOf(rtp.SSRC(b))
	before := e.sender.Swap(sender)
	if before != sender || e.s.clocks.guessing.Load() {
		if t, due := e.s.clocks.packet(e.medium, b, now); due && to != nil {
			(*to).Report(e.medium, t.ntp, t.ts)
		}
	}
	if before == 0 {
		e.s.tell()
	}
	if to == nil {
		return
	}
	if lost := e.order.Push(b, now, func(b []byte) { (*to).Packet(e.medium, b, now) }); lost > 0 {
		(*to).Lost(lost)
	}
}

func (s *session) fail(err error) {
	select {
	case s.ended <- err:
	default:
	}
}

func (s *session) tell() {
	select {
	case s.news <- struct{}{}:
	default:
	}
}

// Description implements Source.
func (s *session) Description() *sdp.Session { return s.what }

// Run implements Source.
func (s *session) Run(ctx context.Context, to live.Sink) error {
	for medium, t := range s.clocks.begin(time.Now()) {
		to.Report(medium, t.ntp, t.ts)
	}
	s.to.Store(&to)
	defer s.Close()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-s.ended:
		return err
	}
}

// Close implements Source. It leaves the groups, and returns when nothing is taken any more.
func (s *session) Close() {
	for _, c := range s.conns {
		c.Close() //nolint:errcheck // only read from
	}
	s.ears.Wait()
}

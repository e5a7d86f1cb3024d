// Package udp receives and sends live streams over plain UDP, unicast or multicast: MPEG-TS with or without RTP, and
// RTP tracks that an SDP file describes. Pushes are announced by SAP (RFC 2974), and their SDP is served at /sdp/PATH.
package udp

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/push"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/transport/multicast"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/web"
)

// Pushes holds what the UDP pushes of a node share.
type Pushes struct {
	Manager *push.Manager
	Router  *web.Router
	Losses  *netio.UDPDropCounters
}

// A pushTarget is the destination of one push.
type pushTarget struct {
	multicast.PushTarget
	push      *push.Push             // set by Send, like Path
	losses    *netio.UDPDropCounters // set by Pushes.Prepare
	hasWarned bool                   // of a broadcast
	pacer     *multicast.Pacer       // outlives feeds, so that its clock and counters continue
	sdp       atomic.Pointer[string] // for players; nil while nothing is sent
}

// ParsePush implements push.ParseFunc for udp:// and rtp://.
func ParsePush(u *url.URL, options string) (push.Target, error) {
	p, err := multicast.ParsePushURL(u, options)
	if err != nil {
		return nil, err
	}
	return &pushTarget{PushTarget: p, pacer: &multicast.Pacer{RTP: p.RTP, Rate: p.Rate}}, nil
}

// GroupOf returns the address to which a target sends, if it is one of ParsePush.
func GroupOf(target push.Target) (addr netip.Addr, ok bool) {
	if t, ok := target.(*pushTarget); ok {
		return t.To.Addr(), true
	}
	return addr, false
}

// Register adds the route of the pushes' SDP files.
func (all Pushes) Register() {
	all.Router.Handle(web.Route{
		Kind: proxy.RouteSDP, Resolve: all.streamOfSDP, Accepts: web.AcceptAll, Serve: all.serveSDP,
	})
}

// Prepare must be called before a target of ParsePush sends. It ignores other targets.
func (all Pushes) Prepare(target push.Target) {
	if t, ok := target.(*pushTarget); ok {
		t.losses = all.Losses
	}
}

// find returns a target of the stream at path, or nil. It prefers one that sends plain RTP, since players can open an
// MPEG-TS push without an SDP file.
func (all Pushes) find(path string) (found *pushTarget) {
	for _, p := range all.Manager.Pushes() {
		t, ok := p.Target.(*pushTarget)
		if !ok || p.Path != path {
			continue
		}
		if found == nil || t.Plain {
			found = t
		}
	}
	return found
}

// streamOfSDP returns the stream whose SDP file is at path, or "".
func (all Pushes) streamOfSDP(path string) string {
	if path, ok := strings.CutPrefix(path, "/sdp"); ok {
		for _, stream := range []string{path, strings.TrimSuffix(path, ".sdp")} {
			if all.find(stream) != nil {
				return stream
			}
		}
	}
	return ""
}

// serveSDP serves the SDP file of a stream's push.
func (all Pushes) serveSDP(w http.ResponseWriter, r *http.Request) bool {
	found := all.find(proxy.ViewerFrom(r.Context()).Route.Stream)
	if found == nil {
		return false
	}
	text := found.sdp.Load()
	if text == nil {
		all.Router.Refuse(w, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second})
		return true
	}
	w.Header().Set("Content-Type", "application/sdp")
	w.Header().Set("Cache-Control", "no-store")
	io.WriteString(w, *text) //nolint:errcheck // the client has left
	return true
}

// warnOfBroadcast warns once that a push to a broadcast address can saturate the network. The warning includes the
// push's bit rate, measured over ten seconds.
func (t *pushTarget) warnOfBroadcast(ctx context.Context) {
	const interval = 10 * time.Second
	before := t.push.Bytes()
	if proxy.Sleep(ctx, interval) {
		t.hasWarned = true
		t.push.Log.Warn(
			"a broadcast reaches every host of the network segment, and can saturate Wi-Fi; prefer multicast",
			zap.Stringer("rate", proxy.BitRate(float64(8*(t.push.Bytes()-before))/interval.Seconds())))
	}
}

// Secret implements push.Target.
func (*pushTarget) Secret() (string, bool) { return "", false }

// Send implements push.Target.
func (t *pushTarget) Send(ctx context.Context, f *live.Feed, p *push.Push) error {
	t.push, t.Path = p, p.Path
	out, err := t.Way.Open(t.To.Addr())
	if err != nil {
		return err
	}
	defer out.Close()
	out.Loop() // costs nothing unless a process on this host joins the group
	text := t.Describe(out.Source, f.SDP)
	t.sdp.Store(&text)
	defer t.sdp.Store(nil)
	p.Started(zap.Stringer("from", out.Source), zap.Int("ttl", t.Way.TTL))
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { t.announce(ctx, out.Source, text) })
	if t.Broadcast && !t.hasWarned {
		wg.Go(func() { t.warnOfBroadcast(ctx) })
	}
	if t.Plain {
		t.sendRTP(ctx, f, out)
		return nil
	}
	return t.sendTS(ctx, f, out)
}

// sendRTP sends the feed's RTP packets unchanged.
func (t *pushTarget) sendRTP(ctx context.Context, f *live.Feed, out *multicast.Sender) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	sender := netio.NewRTPSender(f.Flow, len(f.SDP.Media),
		&netio.RTPSocketPair{Pair: out.Pair, UDPDropCounters: t.losses}, t.To)
	sender.Aborted = abort
	sender.Sent = func(n int) {
		f.Counters.Sent(n)
		t.push.Sent(n)
	}
	start := f.Flow.FindStart(flow.StartBurst, time.Now())
	sender.Start(start)
	defer sender.Stop()
	sender.SendReports(start.Reports())
	sender.Pace()
	<-ctx.Done()
	proxy.Sleep(context.WithoutCancel(ctx), netio.ByeLeadTime) // for the BYE packets of a feed that has ended
}

var errRate = errors.New("frames are dropped: the stream exceeds the push's constant rate, or the host is overloaded")

// sendTS sends the feed as MPEG-TS.
func (t *pushTarget) sendTS(ctx context.Context, f *live.Feed, out *multicast.Sender) error {
	stream := remux.TS.Of(f)
	packager, err := stream.Acquire()
	if err != nil {
		return err
	}
	defer stream.Release(packager)
	tracks := stream.Select()
	tracks.ReportOmitted()
	t.pacer.Write = func(b []byte) {
		switch _, err := out.RTP.WriteToUDPAddrPort(b, t.To); {
		case err == nil:
			t.push.Sent(len(b))
			f.Counters.Sent(len(b))
		case !errors.Is(err, net.ErrClosed):
			t.losses.Dropped.Add(1)
			t.push.Warn(err)
		}
	}
	t.pacer.Skip = func(b *mpegts.PacketBurst) *mpegts.PacketBurst {
		to := packager.Skip(b)
		if to != b {
			f.Counters.Jumped()
			t.push.Warn(errRate)
		}
		return to
	}
	if first := packager.Start(ctx); first != nil {
		t.pacer.Run(ctx, first)
	}
	return nil
}

// announceInterval is shorter than RFC 2974 recommends. There, all announcements of a network share 4 kbit/s, which
// makes players wait for minutes.
const announceInterval = 10 * time.Second

// announce sends SAP announcements until ctx is done, and then a deletion.
func (t *pushTarget) announce(ctx context.Context, source netip.Addr, text string) {
	to := t.SAPAddr()
	if !to.IsValid() {
		return
	}
	out, err := t.Way.Open(to.Addr())
	if err != nil {
		t.push.Warn(err)
		return
	}
	defer out.Close()
	out.Loop()
	for ; ctx.Err() == nil; proxy.Sleep(ctx, announceInterval) {
		out.RTP.WriteToUDPAddrPort(multicast.SAPPacket(source, text, false), to) //nolint:errcheck // it is repeated
	}
	out.RTP.WriteToUDPAddrPort(multicast.SAPPacket(source, text, true), to) //nolint:errcheck
}

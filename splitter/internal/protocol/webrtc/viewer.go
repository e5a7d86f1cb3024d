package webrtc

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/pion/rtcp"

	"weir/proxy"
	"weir/proxy/dtlssrtp"
	"weir/proxy/rtp"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
	"weir/splitter/internal/netio"
)

const (
	// restartInterval is how often a viewer may start again at the last keyframe. A browser that cannot decode asks
	// every 200 ms. The first request is served sooner, since it usually means that the first packet was lost.
	restartInterval   = time.Second
	firstRestartDelay = 150 * time.Millisecond
	// maxResendCredit is how many bytes a viewer can have retransmitted at once. It earns half of what it is sent.
	maxResendCredit = 512 << 10

	senderReportInterval = time.Second
	// keepAliveSlot aligns the timers of viewers, so that the process wakes once for many of them.
	keepAliveSlot = keepAliveInterval / 4
)

// A viewer is the endpoint of a WHEP session. The fan-out workers send it the live packets, and its own goroutine paces
// the cached GOP.
type viewer struct {
	*session
	stream *stream
	slot   *live.ViewerSession
	wake   chan struct{} // pacing has begun

	mu           sync.Mutex
	keys         *dtlssrtp.Keys // nil outside run
	video, audio *sender        // nil if the viewer does not get the track
	pacer        *pacer         // nil at the live edge
	wantsKey     bool           // the video must start at a keyframe
	nextRestart  time.Time
	nextReport   time.Time
	resendCredit int
}

// newViewer admits a viewer of f, and chooses the formats of its offer. The warnings say what it will miss.
func newViewer(c *session, client *proxy.Viewer, f *live.Feed, o *offer) (e endpoint, warnings []string, err error) {
	v := &viewer{session: c, stream: outputs.Of(f).acquire(), wake: make(chan struct{}, 1), wantsKey: true}
	tracks, warnings := v.stream.describe(true)
	ssrc := 1 + rand.Uint32N(1<<31)
	for i, t := range tracks {
		s, err := o.acceptTrack(t.Media)
		if err != nil {
			warnings = append(warnings, err.Error())
			continue
		}
		if s.ssrc = ssrc + uint32(i); t.Type == "video" {
			v.video = newSender(t, s)
		} else {
			v.audio = newSender(t, s)
		}
	}
	if v.video == nil && v.audio == nil {
		detail := cmp.Or(strings.Join(warnings, "; "), "the stream has no track for WebRTC")
		err = &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: detail, Err: errors.New(detail)}
	} else {
		v.slot, err = f.Admit(c.ctx, c.server.cfg.Gate, client)
	}
	if err != nil {
		v.stream.release()
		return nil, warnings, err
	}
	return v, warnings, nil
}

func (v *viewer) close(cause error) {
	v.stream.release()
	v.slot.Leave(cause)
}

func (v *viewer) setKeys(keys *dtlssrtp.Keys) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.keys = keys
}

func (v *viewer) run(keys *dtlssrtp.Keys) error {
	v.setKeys(keys)
	defer v.setKeys(nil)
	defer v.stream.viewers.Join(v)()
	keepAlive := time.NewTimer(keepAliveInterval)
	defer keepAlive.Stop()
	pace := time.NewTimer(0)
	defer pace.Stop()
	for {
		select {
		case <-v.ctx.Done():
			return context.Cause(v.ctx)
		case <-v.stream.ctx.Done():
			return context.Cause(v.stream.ctx)
		case now := <-keepAlive.C:
			v.keepAlive(now)
			keepAlive.Reset(keepAliveInterval - time.Duration(now.UnixNano())%keepAliveSlot)
		case <-v.wake:
			pace.Reset(0)
		case <-pace.C:
			if v.pace(time.Now()) {
				pace.Reset(netio.PaceInterval)
			}
		}
	}
}

// pace sends the next part of the cached GOP, and reports whether more is left.
func (v *viewer) pace(now time.Time) (more bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	b := v.server.port.Batch()
	defer b.Release() // under mu, so that the workers' packets cannot overtake it
	v.sendReports(b, now)
	w := v.positionVideo(now)
	if v.pacer == nil {
		return false
	}
	v.pacer.fill(now)
	size, more := v.send(b, v.video, w, int(v.pacer.budget))
	if v.pacer.budget -= float64(size); !more {
		v.pacer = nil
	}
	return more
}

// Flush implements flow.Receiver.
func (v *viewer) Flush(batch flow.DatagramBatch) (more bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.keys == nil {
		return false
	}
	const limit = netio.MaxFlushPackets * maxPayload
	b, now := batch.(*netio.DatagramBatch).For(v.server.port), time.Now()
	v.sendReports(b, now)
	if w := v.positionVideo(now); w != nil && v.pacer == nil {
		_, more = v.send(b, v.video, w, limit)
	}
	if s := v.audio; s != nil {
		w := s.log.published.Load()
		if s.run == nil || s.next < w.first {
			s.startLive(w.end())
		}
		v.send(b, s, w, maxLogBytes)
	}
	return more
}

// Abort implements flow.AbortableReceiver.
func (v *viewer) Abort(cause error) { v.stop(cause) }

// positionVideo moves the video to the last keyframe if that is wanted, or if it is a shortcut to the live edge. It
// returns the log's packets, or nil if there is no video to send.
func (v *viewer) positionVideo(now time.Time) *window {
	s := v.video
	if s == nil {
		return nil
	}
	w := s.log.published.Load()
	isLost := s.run == nil || s.next < w.first
	isWanted := isLost || v.wantsKey && !now.Before(v.nextRestart) || v.pacer != nil && w.key > s.next
	switch {
	case !w.has(w.key) && isLost:
		v.pacer = nil
		return nil
	case w.has(w.key) && isWanted:
		v.restart(w, now)
	}
	return w
}

func (v *viewer) restart(w *window, now time.Time) {
	switch {
	case v.video.run == nil:
		v.nextRestart = now.Add(firstRestartDelay)
	case v.wantsKey:
		v.nextRestart = now.Add(restartInterval)
		v.server.metrics.restarts.Inc()
	case v.pacer == nil:
		v.slot.Meter.Jumped()
	}
	var speed int64
	v.pacer, speed = newPacer(w, now)
	v.video.startAtKeyframe(w, speed)
	v.wantsKey = false
	signal(v.wake)
}

// send sends new packets of a track until it has reached limit bytes. It returns their size, and whether any are left.
func (v *viewer) send(b *netio.PortBatch, s *sender, w *window, limit int) (size int, more bool) {
	to := v.agent.selected.Load()
	for ; size < limit && s.next < w.end(); s.advance(w) {
		size += v.transmit(b, to, s, w, s.next)
	}
	if size > 0 {
		v.resendCredit = min(v.resendCredit+size/2, maxResendCredit)
		v.slot.Meter.Sent(size)
	}
	return size, s.next < w.end()
}

// transmit builds and encrypts a packet in the batch's buffer, and returns its size.
func (v *viewer) transmit(b *netio.PortBatch, to *path, s *sender, w *window, position int64) int {
	payload := w.at(position).payload
	size := rtp.HeaderLen + len(payload)
	header := s.appendHeader(b.Reserve(size+dtlssrtp.Overhead), w, position)
	to.send(b, v.keys.EncryptRTP(header, payload, s.indexAt(position)))
	return size
}

// sendReports sends the flow's current sender reports if they are due. The browser synchronizes audio and video by
// them. They travel in the batch of the media, because a timer and a system call of their own cost as much as 30
// packets.
func (v *viewer) sendReports(b *netio.PortBatch, now time.Time) {
	if now.Before(v.nextReport) {
		return
	}
	v.nextReport = now.Add(senderReportInterval)
	reports := v.stream.flow.FindStart(flow.StartEdge, now).Reports()
	for _, s := range []*sender{v.video, v.audio} {
		if s == nil {
			continue
		}
		if _, ntp, timestamp, ok := rtp.ParseSenderReport(reports[s.number]); ok {
			r := rtp.SenderReport{
				SSRC: s.ssrc, Time: rtp.FromNTP(ntp), RTP: timestamp, Packets: s.packets, Octets: s.octets,
			}
			v.agent.selected.Load().send(b, v.keys.Encrypt(r.Append(nil, cname)))
		}
	}
}

// receive takes the viewer's feedback (RFC 4585 §6).
func (v *viewer) receive(pkt []byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.keys == nil || v.video == nil || dtlssrtp.KindOf(pkt) != dtlssrtp.RTCP {
		return
	}
	now := time.Now()
	for b := range rtp.RTCPPackets(v.keys.Decrypt(nil, pkt)) {
		var nack rtcp.TransportLayerNack
		switch kind, format := rtcp.PacketType(b[1]), b[0]&31; {
		case kind == rtcp.TypePayloadSpecificFeedback && (format == rtcp.FormatPLI || format == rtcp.FormatFIR):
			v.requestKeyframe(now)
		case kind == rtcp.TypeTransportSpecificFeedback && nack.Unmarshal(b) == nil && nack.MediaSSRC == v.video.ssrc:
			v.retransmit(nack.Nacks, now)
		}
	}
}

// requestKeyframe ignores a request that may have been sent before the last restart took effect.
func (v *viewer) requestKeyframe(now time.Time) {
	if v.nextRestart.Sub(now) < restartInterval/2 {
		v.wantsKey = true
		v.positionVideo(now)
	}
}

// retransmit answers a NACK. If a packet is no longer in the log, the viewer starts again at the last keyframe: a
// browser would wait for seconds before it asks for that.
func (v *viewer) retransmit(nacks []rtcp.NackPair, now time.Time) {
	b := v.server.port.Batch()
	defer b.Release()
	s, w, to, size := v.video, v.video.log.published.Load(), v.agent.selected.Load(), 0
	for _, pair := range nacks {
		for seq := range pair.Range {
			position, ok := s.find(seq)
			if ok && !w.has(position) {
				v.requestKeyframe(now)
			} else if ok && size < v.resendCredit {
				for range s.copies(seq, now) {
					size += v.transmit(b, to, s, w, position)
					v.server.metrics.retransmitted.Inc()
				}
			}
		}
	}
	v.resendCredit -= size
	v.slot.Meter.Sent(size)
	if v.pacer != nil {
		v.pacer.budget -= float64(size)
		v.pacer.slowDown(now)
	}
}

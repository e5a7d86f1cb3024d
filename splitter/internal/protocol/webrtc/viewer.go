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
	"weir/proxy/format/dtlssrtp"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/transport/netio"
)

const (
	senderReportInterval = time.Second
	// keepAliveSlot aligns the timers of viewers, so that the process wakes once for many of them.
	keepAliveSlot = keepAliveInterval / 4
)

// A viewer is the endpoint of a WHEP session. The fan-out workers send it the live packets, and its own goroutine sends
// the video that a pacer holds back.
type viewer struct {
	*session
	stream *stream
	slot   *live.ViewerSession
	wake   chan struct{} // the pacer holds video back

	mu         sync.Mutex
	keys       *dtlssrtp.Keys // nil outside run
	video      *videoSender   // nil if the viewer gets none
	audio      *sender        // likewise
	nextReport time.Time
}

// newViewer admits a viewer of f, and chooses the formats of its offer. The warnings say what it will miss.
func newViewer(c *session, client *proxy.Viewer, f *live.Feed, o *offer) (e endpoint, warnings []string, err error) {
	st, fallback := acquireFor(f, client.Query)
	v := &viewer{session: c, stream: st, wake: make(chan struct{}, 1)}
	tracks, warnings := v.stream.describe(true)
	warnings = append(warnings, fallback...)
	ssrc := 1 + rand.Uint32N(1<<31)
	for i, t := range tracks {
		s, err := o.acceptTrack(t.Media)
		if err != nil {
			warnings = append(warnings, err.Error())
			continue
		}
		if s.ssrc = ssrc + uint32(i); t.Type == "video" {
			v.video = &videoSender{sender: newSender(t, s), metrics: &c.server.metrics, onSkip: v.countSkip}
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

func (v *viewer) countSkip() { v.slot.Meter.Jumped() }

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

// pace sends the video that is due, and reports whether more is left.
func (v *viewer) pace(now time.Time) (more bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	b := v.server.port.Batch()
	defer b.Release() // under mu, so that the workers' packets cannot overtake it
	v.sendReports(b, now)
	return v.video != nil && v.sendVideo(b, now)
}

// Flush implements flow.Receiver.
func (v *viewer) Flush(batch flow.DatagramBatch) (more bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.keys == nil {
		return false
	}
	b, now := batch.(*netio.DatagramBatch).For(v.server.port), time.Now()
	v.sendReports(b, now)
	switch {
	case v.video == nil:
	case v.video.isPaced(now):
		proxy.Notify(v.wake) // a worker's batch leaves later, so the goroutine's packets would overtake it
	default:
		more = v.sendVideo(b, now)
	}
	if s := v.audio; s != nil {
		w := s.log.published.Load()
		if s.run == nil || s.next < w.first {
			s.startLive(w.end())
		}
		v.count(s.sendNew(w, maxLogBytes, v.transmitter(b, s)))
	}
	return more
}

// Abort implements flow.AbortableReceiver.
func (v *viewer) Abort(cause error) { v.stop(cause) }

// sendVideo sends the video that is due, and reports whether more is left.
func (v *viewer) sendVideo(b *netio.PortBatch, now time.Time) (more bool) {
	size, more := v.video.send(netio.MaxFlushPackets*maxPayload, now, v.transmitter(b, v.video.sender))
	v.count(size)
	return more
}

func (v *viewer) count(size int) {
	if size > 0 {
		v.slot.Meter.Sent(size)
	}
}

// transmitter returns a function that builds and encrypts a packet of s in the batch's buffer.
func (v *viewer) transmitter(b *netio.PortBatch, s *sender) transmitFunc {
	return func(w *window, position int64) int {
		payload := w.at(position).payload
		size := rtp.HeaderLen + len(payload)
		header := s.appendHeader(b.Reserve(size+dtlssrtp.Overhead), w, position)
		v.agent.selected.Load().send(b, v.keys.EncryptRTP(header, payload, s.indexAt(position)))
		return size
	}
}

// sendReports sends the flow's current sender reports if they are due. The browser synchronizes audio and video by
// them. They travel in the batch of the media, because a timer and a system call of their own cost as much as 30
// packets.
func (v *viewer) sendReports(b *netio.PortBatch, now time.Time) {
	if now.Before(v.nextReport) {
		return
	}
	v.nextReport = now.Add(senderReportInterval)
	senders := [2]*sender{1: v.audio}
	if v.video != nil {
		senders[0] = v.video.sender
	}
	reports := v.stream.flow.FindStart(flow.StartEdge, now).Reports()
	for _, s := range senders {
		if s == nil {
			continue
		}
		if at, timestamp, ok := v.stream.clockOf(s.track, reports); ok {
			r := rtp.SenderReport{
				SSRC: s.ssrc, Time: at, RTP: timestamp, Packets: s.packets, Octets: s.octets,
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
			v.video.handlePLI(now)
		case kind == rtcp.TypeTransportSpecificFeedback && nack.Unmarshal(b) == nil && nack.MediaSSRC == v.video.ssrc:
			v.video.handleNACK(nack.Nacks, v.agent.roundTrip(), now)
		default:
			continue
		}
		proxy.Notify(v.wake)
	}
}

package origintest

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/bluenviron/gortsplib/v4"
	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/description"
	"github.com/bluenviron/gortsplib/v4/pkg/headers"

	"weir/proxy"
	wrtp "weir/proxy/format/rtp"
)

// stallPollInterval is how often a stalled vodPlayer checks whether it may resume.
const stallPollInterval = 10 * time.Millisecond

// maxLateness is how far a vodPlayer may fall behind and still catch up by sending a burst. If it is later, it delays
// the remaining packets instead, because a PAUSE would drop the queued burst and the client would miss it.
const maxLateness = 500 * time.Millisecond

// A vodPlayer sends the clip to one session from a requested position. Timestamps follow the position, and sequence
// numbers continue across pauses and seeks. Only the session's goroutine may call its methods.
type vodPlayer struct {
	session *gortsplib.ServerSession
	stream  *stream
	clip    *clip
	faults  *injectedFaults
	medias  [tracks]*description.Media // nil for a track that was not set up

	// These fields belong to the send goroutine while it runs, and otherwise to the session's goroutine.
	packetizers [tracks]packetizer
	next        int           // index of the next sample
	end         time.Duration // position at which to stop

	cancel    context.CancelFunc // nil before the first start
	done      chan struct{}      // closed when send has returned
	isSending atomic.Bool
}

func newVODPlayer(s *gortsplib.ServerSession, st *stream, g *rtspHandler) *vodPlayer {
	return &vodPlayer{session: s, stream: st, clip: g.clip, faults: g.faults,
		packetizers: newPacketizers(g.clip), end: clipLength}
}

// play handles PLAY. Without a Range it resumes. With one it starts at the preceding keyframe (RFC 2326 §10.5).
func (p *vodPlayer) play(req *base.Request) *base.Response {
	want, given := req.Header["Range"]
	if !given && p.isSending.Load() {
		return okResponse()
	}
	var start, end time.Duration
	if given {
		var err error
		if start, end, err = parseRange(want); err != nil {
			return &base.Response{StatusCode: base.StatusInvalidRange}
		}
	}
	p.stop()
	if given {
		p.next, p.end = p.clip.keyAt(start), end
	}
	res := okResponse()
	p.addPosition(req.URL, res)
	p.start()
	return res
}

// parseRange parses a Range such as "npt=2.5-" or "npt=2.5-7".
func parseRange(v base.HeaderValue) (start, end time.Duration, err error) {
	var r headers.Range
	if err := r.Unmarshal(v); err != nil {
		return 0, 0, err
	}
	npt, is := r.Value.(*headers.RangeNPT)
	if !is {
		return 0, 0, fmt.Errorf("range %v is not in normal play time", v)
	}
	start, end = npt.Start, clipLength
	if npt.End != nil {
		end = min(*npt.End, clipLength)
	}
	if start < 0 || start >= end {
		return 0, 0, fmt.Errorf("range %v is outside of the clip", v)
	}
	return start, end, nil
}

// addPosition adds the Range and RTP-Info headers to a PLAY response. Range has millisecond precision, so the position
// is truncated to that, and rtptime refers to the truncated position.
func (p *vodPlayer) addPosition(u *base.URL, res *base.Response) {
	at := p.clip.samples[p.next].at.Truncate(time.Millisecond)
	res.Header["Range"] = base.HeaderValue{fmt.Sprintf("npt=%.3f-%.3f", at.Seconds(), p.end.Seconds())}
	var info headers.RTPInfo
	for _, m := range p.session.SetuppedMedias() {
		for i := range tracks {
			if p.stream.medias[i] == m {
				p.medias[i] = m
				info = append(info, p.packetizers[i].info(u, p.session.SetuppedPath(), i, at))
			}
		}
	}
	res.Header[rtpInfo] = info.Marshal()
}

func (p *packetizer) info(u *base.URL, path string, track int, at time.Duration) *headers.RTPInfoEntry {
	seq, timestamp := p.seq, p.offset+ticks(at, p.clock)
	control := base.URL{Scheme: u.Scheme, Host: u.Host, Path: path + "/trackID=" + strconv.Itoa(track)}
	return &headers.RTPInfoEntry{URL: control.String(), SequenceNumber: &seq, Timestamp: &timestamp}
}

// start starts the send goroutine. It must be ended with stop.
func (p *vodPlayer) start() {
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel, p.done = cancel, make(chan struct{})
	p.isSending.Store(true)
	go p.send(ctx)
}

// stop ends the send goroutine and waits for it.
func (p *vodPlayer) stop() {
	if p.cancel != nil {
		p.cancel()
		<-p.done
	}
}

// send sends the clip in real time. At the end it sends BYE and rewinds.
func (p *vodPlayer) send(ctx context.Context) {
	defer close(p.done)
	defer p.isSending.Store(false)
	begin := time.Now().Add(-p.clip.samples[p.next].at) // wall clock time of position 0
	report := time.Time{}
	for ; p.next < len(p.clip.samples) && p.clip.samples[p.next].at < p.end; p.next++ {
		s := &p.clip.samples[p.next]
		if !proxy.Sleep(ctx, time.Until(begin.Add(s.at))) {
			return
		}
		for p.faults.stalled.Load() {
			if !proxy.Sleep(ctx, stallPollInterval) {
				return
			}
			begin = time.Now().Add(-s.at)
		}
		if late := time.Since(begin.Add(s.at)); late > maxLateness {
			begin = begin.Add(late)
		}
		p.write(s)
		if now := time.Now(); now.After(report) {
			p.report(now, now.Sub(begin), false)
			report = now.Add(reportInterval)
		}
	}
	p.isSending.Store(false) // a client may answer the BYE with PLAY at once
	p.report(time.Now(), p.end, true)
	p.next, p.end = 0, clipLength
}

// The next two methods ignore write errors, which mean that the session is ending or that its queue is full.

func (p *vodPlayer) write(s *sample) {
	if m := p.medias[s.track]; m != nil {
		for _, pkt := range p.packetizers[s.track].packetize(s, s.ticks) {
			p.session.WritePacketRTP(m, pkt) //nolint:errcheck // see above
		}
	}
}

// report sends a sender report for each track, at the end with a BYE (RFC 3550 §6.6). ffmpeg ignores a BYE alone as
// too short.
func (p *vodPlayer) report(now time.Time, position time.Duration, hasEnded bool) {
	for i, m := range p.medias {
		if m != nil {
			pkt := p.packetizers[i].report(p.stream.ssrcs[i], now, position)
			if hasEnded {
				pkt = wrtp.AppendBye(pkt, p.stream.ssrcs[i])
			}
			p.session.WritePacketRTCP(m, &pkt) //nolint:errcheck // see above
		}
	}
}

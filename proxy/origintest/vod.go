package origintest

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/bluenviron/gortsplib/v4"
	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/description"
	"github.com/bluenviron/gortsplib/v4/pkg/headers"

	"weir/proxy"
)

// stallPoll is how often a stalled player looks whether it may go on.
const stallPollInterval = 10 * time.Millisecond

// standstill is how late a sample may be and still go out at once. Where it is more, the origin has stood still, and goes on from
// there: a PAUSE would drop all that waits to be sent, and the viewer miss it.
const maxLateness = 500 * time.Millisecond

// A player sends the clip to one session, from where the viewer wants it. Its
// time stamps are those of the position, its sequence numbers go on over PAUSE
// and seeking. Its methods are for the session's goroutine.
type vodPlayer struct {
	session *gortsplib.ServerSession
	stream  *stream
	clip    *clip
	faults  *faults
	medias  [tracks]*description.Media // nil for a track that was not set up

	// While it sends these belong to send's goroutine, else to the session's.
	packetizers [tracks]packetizer
	next        int           // number of the sample to send
	end         time.Duration // where to stop

	cancel context.CancelFunc // nil before the first start
	done   chan struct{}      // closed when send has returned
}

func newVODPlayer(s *gortsplib.ServerSession, st *stream, g *rtspHandler) *vodPlayer {
	return &vodPlayer{session: s, stream: st, clip: g.clip, faults: g.faults,
		packetizers: newPacketizers(g.clip), end: clipLength}
}

// play answers PLAY. Without Range it goes on from where it is; with one it
// begins at the key frame before the asked position (RFC 2326 §10.5).
func (p *vodPlayer) play(req *base.Request) *base.Response {
	want, given := req.Header["Range"]
	if !given && p.isSending() {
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

// parseRange reads "npt=2.5-" or "npt=2.5-7".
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

// locate says in the answer where the next packets belong. The position is cut
// to what the header can say, and time stamps are given for just that.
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

func (n *packetizer) info(u *base.URL, path string, track int, at time.Duration) *headers.RTPInfoEntry {
	seq, timestamp := n.seq, n.offset+ticks(at, n.clock)
	control := base.URL{Scheme: u.Scheme, Host: u.Host, Path: path + "/trackID=" + strconv.Itoa(track)}
	return &headers.RTPInfoEntry{URL: control.String(), SequenceNumber: &seq, Timestamp: &timestamp}
}

// start begins to send. What ends it is stop, which the end of the session calls.
func (p *vodPlayer) start() {
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel, p.done = cancel, make(chan struct{})
	go p.send(ctx)
}

// stop returns when nothing is sent any more.
func (p *vodPlayer) stop() {
	if p.cancel != nil {
		p.cancel()
		<-p.done
	}
}

func (p *vodPlayer) isSending() bool {
	if p.cancel == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// send paces the clip to its end; the next PLAY begins anew then.
func (p *vodPlayer) send(ctx context.Context) {
	defer close(p.done)
	begin := time.Now().Add(-p.clip.samples[p.next].at) // when position 0 would have been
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
			p.report(now, now.Sub(begin))
			report = now.Add(reportInterval)
		}
	}
	p.bye(time.Now(), p.end)
	p.next, p.end = 0, clipLength
}

// Errors of these three are of a session that is about to end, or of a viewer so
// slow that its queue is full.

func (p *vodPlayer) write(s *sample) {
	if m := p.medias[s.track]; m != nil {
		for _, pkt := range p.packetizers[s.track].packetize(s, s.ticks) {
			p.session.WritePacketRTP(m, pkt) //nolint:errcheck // see above
		}
	}
}

func (p *vodPlayer) report(now time.Time, position time.Duration) {
	for i, m := range p.medias {
		if m != nil {
			p.session.WritePacketRTCP(m, p.packetizers[i].report(p.stream.ssrcs[i], now, position)) //nolint:errcheck // see above
		}
	}
}

func (p *vodPlayer) bye(now time.Time, position time.Duration) {
	for i, m := range p.medias {
		if m != nil {
			p.session.WritePacketRTCP(m, p.packetizers[i].bye(p.stream.ssrcs[i], now, position)) //nolint:errcheck // see above
		}
	}
}

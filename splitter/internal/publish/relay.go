package publish

import (
	"slices"
	"sync"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
)

// A relay copies the packets of one input at a time to the feed of a path. The zero value is stopped.
type relay struct {
	from  *live.Feed // the input that was started last
	leave func()     // removes the relay from that input's fan-out

	mu      sync.Mutex // acquired before the locks of package flow
	to      *flow.Flow // nil while stopped
	reader  flow.Reader
	tsTrack int // the track that carries MPEG-TS, or -1
	splicer *tsrtp.Splicer
	scratch []byte
	failure error // a panic in Flush
}

// start begins with the cached GOP of an input. If the feed already has viewers, the GOP's timestamps are compressed,
// so that their video resumes at once and their latency does not grow.
func (r *relay) start(from, to *live.Feed) {
	mode := flow.StartBurst
	if to.IsOpen() {
		mode = flow.StartInstant
	}
	r.from = from
	r.position(from.Flow.FindStart(mode, time.Now()), from.SDP, to.Attach(from.SDP))
	r.leave = from.Flow.Join(r)
	for r.Flush(nil) { // what arrived before Join
	}
}

func (r *relay) position(at *flow.StartPoint, desc *sdp.Session, to *flow.Flow) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.to = to
	r.reader.Start(at)
	r.tsTrack = slices.IndexFunc(desc.Media, func(m sdp.Media) bool { return rtp.CodecOf(m.Encoding) == rtp.MP2T })
	if r.splicer != nil {
		r.splicer.Switch()
	} else if r.tsTrack >= 0 {
		r.splicer = new(tsrtp.Splicer)
	}
	for track, report := range at.Reports() {
		r.copyReport(track, report)
	}
}

// stop returns when no more packets are copied.
func (r *relay) stop() {
	r.leave()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.to = nil
	r.reader.Stop()
}

// Flush implements flow.Receiver.
func (r *relay) Flush(flow.DatagramBatch) (more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.to == nil {
		return false
	}
	r.reader.CatchUp()
	for n, now := 0, time.Now(); n < live.WorkQuantum; {
		if !r.reader.Ready() {
			return false
		}
		pkt, channel, needsRestamp := r.reader.Next()
		if pkt == nil {
			return false
		}
		if n += len(pkt); needsRestamp {
			r.scratch = append(r.scratch[:0], pkt...)
			pkt = r.scratch
			r.reader.Restamp(pkt)
		}
		switch track := int(channel / 2); {
		case channel%2 == 1:
			r.copyReport(track, pkt)
		case track == r.tsTrack:
			r.splicer.Splice(pkt, now, func(pkt []byte) { r.to.Packet(track, pkt, now) })
		default:
			r.to.Packet(track, pkt, now)
		}
	}
	return true
}

// Abort implements flow.AbortableReceiver.
func (r *relay) Abort(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failure = err
}

// err returns why the relay has failed, or nil.
func (r *relay) err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failure
}

func (r *relay) copyReport(track int, rtcp []byte) {
	if _, ntp, ts, ok := rtp.ParseSenderReport(rtcp); ok {
		r.to.SenderReport(track, ntp, ts)
	}
}

package publish

import (
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

// A relay forwards the packets of one input at a time to the feed of a path. The zero value is stopped.
type relay struct {
	from      *live.Feed // the input that was started last
	forwarder *flow.Forwarder
	splicer   *tsrtp.Splicer // nil unless the path carries MPEG-TS; used by the forwarder while that runs
}

// start begins with the cached GOP of an input, in one of the start modes of package flow.
func (r *relay) start(from, to *live.Feed, mode string) {
	changesPayloads := r.splicer != nil // the PIDs of a later input are mapped to those of the first
	if r.from == nil && from.IsInput() && to.IsTimeshifted() {
		mode = flow.StartHistory // an encoder's first burst may be longer than a GOP, and audio has no GOP cache
	}
	tracks := from.Flow.Session()
	out := to.Attach(tracks)
	r.from, r.forwarder = from, from.Flow.Forward(out, mode, r.writerTo(out, tracks, from.IsSuccessorInput()))
	if from.IsInput() { // a fallback may have other viewers
		from.Flow.OmitHistory(true)
		if !changesPayloads {
			r.forwarder.ShareGOP()
		}
	}
}

func isTS(m sdp.Media) bool { return rtp.CodecOf(m.Encoding) == rtp.MP2T }

// canCompressGOP reports whether flow.StartInstant works for an input. MPEG-TS has its timestamps in the payload, and
// further video tracks would start in mid-GOP.
func canCompressGOP(input *sdp.Session) bool {
	videos := 0
	for _, m := range input.Media {
		if m.Type == "video" && m.IsPlayable() && !media.IsHidden(&m) {
			videos++
		}
	}
	return videos < 2 && !slices.ContainsFunc(input.Media, isTS)
}

// writerTo returns the function that writes the packets of a new input to a flow. mayRepeat means that the input may
// have had the same frames as the last one.
func (r *relay) writerTo(out *flow.Flow, input *sdp.Session, mayRepeat bool) func(int, []byte, time.Time) {
	tsTrack := slices.IndexFunc(input.Media, isTS)
	switch {
	case tsTrack < 0:
		return out.Packet
	case r.splicer == nil:
		r.splicer = new(tsrtp.Splicer)
	case mayRepeat:
		r.splicer.OnResume = out.Resume
		r.splicer.Connect()
	default:
		r.splicer.Switch()
	}
	return func(track int, pkt []byte, now time.Time) {
		if track == tsTrack {
			r.splicer.Splice(pkt, now, func(pkt []byte) { out.Packet(track, pkt, now) })
		} else {
			out.Packet(track, pkt, now)
		}
	}
}

// stop returns when no more packets are forwarded.
func (r *relay) stop() {
	r.forwarder.Stop()
	r.from.Flow.OmitHistory(false)
}

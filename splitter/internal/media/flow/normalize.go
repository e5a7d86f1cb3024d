package flow

import (
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/timeline"
)

// Timestamps are normalized once, at ingest, where arrival times and sender reports are known. The ring keeps the
// source's timestamps for RTSP viewers, and next to each packet the shift that normalizes it for packagers. A packager
// that starts from the history therefore sees the same timeline as one that has been running.

// normalizedTrack holds the state for normalizing one track's timestamps, which removes the source's jumps and drift.
type normalizedTrack struct {
	line    *timeline.TrackNormalizer // nil for data tracks, and for MPEG-TS, whose timestamps are in the payload
	shift   uint32                    // normalized minus outgoing timestamp, strays aside
	in, out uint32                    // the last source timestamp that was normalized, and the result
	seq     uint16                    // the source's sequence number of the last packet that came in order
	frames  uint64                    // timestamps that were normalized
}

// maxMisorder is how many sequence numbers a packet can be late (RFC 3550 §A.1).
const maxMisorder = 100

// date returns the media time of a normalized timestamp.
func (t *rtpTrackState) date(ts uint32) time.Time { return t.Time(ts - t.shift) }

// startTimeline starts or resumes timestamp normalization at the source packet pkt. The media clock must already have
// set the track's timestamp offset for pkt.
func (t *rtpTrackState) startTimeline(pkt []byte, now time.Time) {
	if t.line == nil {
		return
	}
	t.in, t.seq = rtp.Timestamp(pkt), rtp.Seq(pkt)-1
	t.out = t.num.MapTimestamp(t.in) + t.shift
	t.line.Start(t.in, t.out, now)
	if !t.origin.at.IsZero() {
		t.line.Report(t.origin.at, t.origin.ts)
	}
}

// normalize returns the shift that removes the source's jumps and drift from the timestamp of pkt. ts is the timestamp
// that RTSP viewers get for pkt; packagers get ts plus the shift.
func (t *rtpTrackState) normalize(pkt []byte, ts uint32, codec rtp.Codec, now time.Time) (shift uint32) {
	if t.line == nil {
		t.delay.note(now.Sub(t.Time(ts)), now)
		return 0
	}
	in, ahead := rtp.Timestamp(pkt), int16(rtp.Seq(pkt)-t.seq)
	isLate := ahead < 0 && ahead > -maxMisorder
	if !isLate {
		t.seq = rtp.Seq(pkt)
	}
	switch {
	case in == t.in || ahead == 1 && continuesNAL(codec, rtp.Payload(pkt)):
		return t.out - ts
	case isLate || codec.IsFramePrefix(rtp.Payload(pkt)): // some sources give parameter sets a timestamp of their own
		return t.shift
	}
	t.frames++
	out, lasting := t.line.Normalize(in, now)
	if t.in, t.out = in, out; lasting {
		t.TS -= out - ts - t.shift // so that sender reports follow jumps and drift
		t.shift = out - ts
		t.num.SetLastTimestamp(t.line.Newest() - t.shift)
		t.delay.note(now.Sub(t.Time(ts)), now)
	}
	return out - ts
}

// continuesNAL reports whether a payload is a fragmentation unit other than the first. It belongs to the frame of the
// packet before it, whatever its timestamp says.
func continuesNAL(codec rtp.Codec, p []byte) bool {
	if len(p) < 3 {
		return false
	}
	return codec == rtp.H264 && p[0]&31 == 28 && p[1]&0x80 == 0 ||
		codec == rtp.H265 && p[0]>>1&63 == 49 && p[2]&0x80 == 0
}

// continuesSlice is continuesNAL for slices alone.
func continuesSlice(codec rtp.Codec, p []byte) bool {
	if !continuesNAL(codec, p) {
		return false
	}
	if codec == rtp.H265 {
		return p[2]&63 < 32
	}
	return p[1]&31 >= 1 && p[1]&31 <= 5
}

// declareReordering records in the timestamp normalizer whether the primary video may have B-frames. Call it after the
// parameter sets have changed.
func (f *Flow) declareReordering() {
	v := &f.video
	v.sets.changed = false
	if line := f.tracks[v.track].line; line != nil {
		params, err := media.ParseVideoParams(v.codec, v.sets.current)
		line.Reorders = v.codec == rtp.MPEG || err == nil && params.HasBFrames()
	}
}

package tsfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// Demuxer is the demuxer of MPEG-TS and of packed audio.
type Demuxer struct {
	read            func(near int64, pieces ...[]byte) ([]mpegts.Stream, error)
	initPSI         [][]byte // the PAT and the PMT of an HLS init segment, if there is one
	Tracks          []index.Track
	Streams         []mpegts.Stream // the codec of each track, without frames
	hasUnusedTracks bool
	LacksAudio      bool // the PMT lists supported audio, but no frames of it have been found
}

// newDemuxer returns a demuxer for the mainStreams of ts.
func newDemuxer(read func(int64, ...[]byte) ([]mpegts.Stream, error), ts []byte) (*Demuxer, error) {
	d := &Demuxer{read: read}
	all, err := read(0, ts)
	if err != nil {
		return nil, index.Malformed("%v", err)
	}
	main, isReselected := mainStreams(all)
	for _, x := range main {
		t, err := tsTrack(&x)
		if err != nil {
			return nil, err
		}
		t.IsReselected, x.Frames = isReselected, nil
		d.Tracks, d.Streams = append(d.Tracks, t), append(d.Streams, x)
	}
	d.hasUnusedTracks = len(all) > len(d.Tracks)
	d.noteOmissions(ts)
	return d, nil
}

// noteOmissions adds a warning if the PMT in ts lists supported video or audio, but the asset has none.
func (d *Demuxer) noteOmissions(ts []byte) {
	supported, _ := programOf(ts)
	for _, x := range supported {
		if !slices.ContainsFunc(d.Tracks, func(t index.Track) bool { return t.Kind == x.Kind }) {
			d.LacksAudio = d.LacksAudio || x.Kind == media.Audio
			d.Tracks[0].Warnings.Add("the " + index.StreamFormat(x) + " " + index.NoEarlyFrames)
		}
	}
}

// mainStreams selects a video and an audio stream, and reports index.IsReselected for the last of them.
func mainStreams(all []mpegts.Stream) (main []mpegts.Stream, isReselected bool) {
	var labels []media.Track
	for _, x := range all {
		labels = append(labels, x.Track)
	}
	for _, i := range media.SelectMain(labels) {
		main, isReselected = append(main, all[i]), index.IsReselected(labels, i, index.FormerTSRanks)
	}
	return main, isReselected
}

// Demux implements index.Demuxer.
func (d *Demuxer) Demux(p *index.FileRange, near time.Duration) ([]index.SampleRun, error) {
	found, err := d.Frames(near, p.Data)
	if err != nil {
		return nil, err
	}
	all, size := make([]index.SampleRun, len(found)), 0
	for i := range found {
		all[i] = newSampleRun(&found[i], index.MaxGapSeconds*time.Second)
		size += len(found[i].Frames)
	}
	if size == 0 {
		return nil, index.Malformed("%v", mpegts.ErrNoSupportedTracks)
	}
	return all, nil
}

// Frames returns the frames of each selected track. There may be none.
func (d *Demuxer) Frames(near time.Duration, pieces ...[]byte) ([]mpegts.Stream, error) {
	found, err := d.read(rtp.Ticks(near, 90000), pieces...)
	if err != nil && !errors.Is(err, mpegts.ErrNoSupportedTracks) {
		return nil, index.Malformed("%v", err)
	}
	all := make([]mpegts.Stream, len(d.Streams))
	for i, typ := range d.Streams {
		isSameKind := func(x mpegts.Stream) bool { return x.Kind == typ.Kind }
		isSame := func(x mpegts.Stream) bool {
			return isSameCodec(&x, &typ) && (typ.ID == 0 || x.ID == typ.ID) // an alternate has an ID
		}
		if k := slices.IndexFunc(found, isSame); k >= 0 {
			all[i] = found[k]
			if i == 0 && typ.Codec == media.DTS { // it is also an alternate, and callers shift frames in place
				all[i].Frames = slices.Clone(all[i].Frames)
			}
			all[i].ClockRate = typ.ClockRate // the sample rate may have changed
			if typ.Audio != nil && typ.Audio.FitsADTS {
				conformAAC(&d.Tracks[i], &all[i], typ.Audio.ADTS)
			}
		} else if typ.Codec.IsSparse() { // the PMT may not announce it
			all[i].Track = typ.Track
		} else if k = slices.IndexFunc(found, isSameKind); k >= 0 && typ.Audio != nil && !d.hasUnusedTracks {
			d.Tracks[i].Warnings.Add(fmt.Sprintf("the %s audio is silent where it changes to %s; re-encode the file",
				codec.Name(string(typ.Codec)), codec.Name(string(found[k].Codec))))
		}
	}
	return all, nil
}

// isSameCodec reports whether one decoder can continue from stream a to stream b.
func isSameCodec(a, b *mpegts.Stream) bool {
	return a.Codec == b.Codec || a.Audio != nil && b.Audio != nil && a.Audio.Codec == b.Audio.Codec
}

// ReadSegment is like mpegts.ReadMain, but the last piece may have other packet sizes, or a prefix such as ID3.
func ReadSegment(near int64, pieces ...[]byte) ([]mpegts.Stream, error) {
	return mpegts.ReadMain(near, alignLast(pieces)...)
}

func alignLast(pieces [][]byte) [][]byte {
	if last := &pieces[len(pieces)-1]; HasSignature(*last) {
		*last = tsrtp.Packets(*last)
	}
	return pieces
}

// ParseSegment returns the tracks in a segment of MPEG-TS or packed audio, and a demuxer for it and the following
// ones. init holds their PAT and PMT, or is nil if they have their own.
func ParseSegment(
	read func(int64, ...[]byte) ([]mpegts.Stream, error), init, segment *index.FileRange,
) ([]index.Track, index.Demuxer, error) {
	var psi [][]byte
	if init != nil {
		psi = [][]byte{slices.Clone(mpegts.PSIPackets(init.Data))}
	}
	d, err := newDemuxer(func(near int64, pieces ...[]byte) ([]mpegts.Stream, error) {
		return read(near, slices.Concat(psi, pieces)...)
	}, segment.Data)
	if err != nil {
		return nil, nil, err
	}
	d.initPSI = psi
	return d.Tracks, d, nil
}

// newSampleRun converts the frames of an elementary stream to samples with durations. It ignores small deviations in
// audio timestamps, which are rounding, and treats a step of maxGap or more as a discontinuity.
func newSampleRun(x *mpegts.Stream, maxGap time.Duration) (s index.SampleRun) {
	isAudio, gap := x.Kind == media.Audio, rtp.Ticks(maxGap, x.ClockRate)
	typical, small, at := int64(x.ClockRate/25), int64(x.ClockRate/100), int64(0)
	for i, f := range x.Frames {
		if i == 0 {
			s.DTS = x.Ticks(f.DTS)
			at = s.DTS
		}
		typical = cmp.Or(rtp.Ticks(f.Duration, x.ClockRate), typical)
		ticks := typical
		if i+1 < len(x.Frames) {
			step := x.Ticks(x.Frames[i+1].DTS) - at
			isRounding := isAudio && step-ticks <= small
			if step > 0 && step < gap && !isRounding {
				ticks = step
			}
		}
		at += ticks
		if !isAudio {
			typical = ticks
		}
		s.Add(f.Data, int(ticks), int(ptsOffset(x, &f)), f.IsKey)
	}
	return s
}

// ptsOffset returns the PTS minus the DTS of a frame of s, in ticks.
func ptsOffset(s *mpegts.Stream, f *media.Frame) int64 { return s.Ticks(f.PTS) - s.Ticks(f.DTS) }

// roundDown returns the time of a frame of s as rtp.Duration has it, which may be a nanosecond less. Segment boundaries
// and emsg boxes are rounded from that, and must be the same in every release.
func roundDown(s *mpegts.Stream, at time.Duration) time.Duration {
	return rtp.Duration(s.Ticks(at), s.ClockRate)
}

// clipFrames converts the frames with a DTS in [from, to) to a SampleRun. The duration of the last one is taken from
// the DTS of the frame that follows it.
func clipFrames(x *mpegts.Stream, from, to int64, maxGap time.Duration) index.SampleRun {
	some := *x
	some.Frames = x.Frames[framesBefore(x, from):]
	n := framesBefore(&some, to)
	some.Frames = some.Frames[:min(n+1, len(some.Frames))]
	s := newSampleRun(&some, maxGap)
	s.Samples = s.Samples[:n]
	return s
}

// framesBefore returns the number of frames with a DTS before at.
func framesBefore(x *mpegts.Stream, at int64) int {
	if i := slices.IndexFunc(x.Frames, func(f media.Frame) bool { return x.Ticks(f.DTS) >= at }); i >= 0 {
		return i
	}
	return len(x.Frames)
}

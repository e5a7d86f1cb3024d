package asset

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
	"weir/splitter/mpegts"
)

// tsDemuxer is the demuxer of MPEG-TS and of packed audio.
type tsDemuxer struct {
	read            func(near int64, pieces ...[]byte) ([]mpegts.Stream, error)
	initPSI         [][]byte // the PAT and the PMT of an HLS init segment, if there is one
	tracks          []track
	streams         []mpegts.Stream // the codec of each track, without frames
	hasUnusedTracks bool
	lacksAudio      bool // the PMT lists supported audio, but no frames of it have been found
}

// newTSDemuxer returns a demuxer for the mainStreams of ts.
func newTSDemuxer(read func(int64, ...[]byte) ([]mpegts.Stream, error), ts []byte) (*tsDemuxer, error) {
	d := &tsDemuxer{read: read}
	all, err := read(0, ts)
	if err != nil {
		return nil, malformed("%v", err)
	}
	for _, x := range mainStreams(all) {
		t, err := tsTrack(&x)
		if err != nil {
			return nil, err
		}
		x.Frames = nil
		d.tracks, d.streams = append(d.tracks, t), append(d.streams, x)
	}
	d.hasUnusedTracks = len(all) > len(d.tracks)
	d.noteOmissions(ts)
	return d, nil
}

// noteOmissions adds a warning if the PMT in ts lists supported video or audio, but the asset has none.
func (d *tsDemuxer) noteOmissions(ts []byte) {
	supported, _ := programOf(ts)
	for _, x := range supported {
		if !slices.ContainsFunc(d.tracks, func(t track) bool { return t.Kind == x.Kind }) {
			d.lacksAudio = d.lacksAudio || x.Kind == media.Audio
			d.tracks[0].warnings.add("the " + streamFormat(x) + " " + noEarlyFrames)
		}
	}
}

const noEarlyFrames = "has no usable frames at the start of the file"

// mainStreams selects a video and an audio stream. Audio codecs that many players lack are the last choice.
func mainStreams(all []mpegts.Stream) []mpegts.Stream {
	main, _ := media.SelectMain(all, func(x mpegts.Stream) media.Kind { return x.Kind }, func(x mpegts.Stream) int {
		isCommon := x.Audio == nil || x.Audio.Codec == media.AAC || x.Audio.Codec == media.Opus
		return int(bit(!isCommon))
	})
	return main
}

// demux implements demuxer.
func (d *tsDemuxer) demux(p *fileRange, near time.Duration) ([]sampleRun, error) {
	found, err := d.frames(near, p.data)
	if err != nil {
		return nil, err
	}
	all, size := make([]sampleRun, len(found)), 0
	for i := range found {
		all[i] = newSampleRun(&found[i], maxGapSeconds*time.Second)
		size += len(found[i].Frames)
	}
	if size == 0 {
		return nil, malformed("%v", mpegts.ErrNoSupportedTracks)
	}
	return all, nil
}

// frames returns the frames of each selected track. There may be none.
func (d *tsDemuxer) frames(near time.Duration, pieces ...[]byte) ([]mpegts.Stream, error) {
	found, err := d.read(rtp.Ticks(near, 90000), pieces...)
	if err != nil && !errors.Is(err, mpegts.ErrNoSupportedTracks) {
		return nil, malformed("%v", err)
	}
	all := make([]mpegts.Stream, len(d.streams))
	for i, typ := range d.streams {
		isSameKind := func(x mpegts.Stream) bool { return x.Kind == typ.Kind }
		isSame := func(x mpegts.Stream) bool {
			return isSameCodec(&x, &typ) && (typ.ID == 0 || x.ID == typ.ID) // an alternate has an ID
		}
		if k := slices.IndexFunc(found, isSame); k >= 0 {
			all[i] = found[k]
			all[i].ClockRate = typ.ClockRate // the sample rate may have changed
			if typ.Audio != nil && typ.Audio.FitsADTS {
				d.tracks[i].conformAAC(&all[i], typ.Audio.ADTS)
			}
		} else if k = slices.IndexFunc(found, isSameKind); k >= 0 && typ.Audio != nil && !d.hasUnusedTracks {
			d.tracks[i].warnings.add(fmt.Sprintf("the %s audio is silent where it changes to %s; re-encode the file",
				codec.Name(string(typ.Codec)), codec.Name(string(found[k].Codec))))
		}
	}
	return all, nil
}

// isSameCodec reports whether one decoder can continue from stream a to stream b.
func isSameCodec(a, b *mpegts.Stream) bool {
	return a.Codec == b.Codec || a.Audio != nil && b.Audio != nil && a.Audio.Codec == b.Audio.Codec
}

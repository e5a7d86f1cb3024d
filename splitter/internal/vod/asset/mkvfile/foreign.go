package mkvfile

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/matroska"
	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// addForeignTracks adds the audio that can only be converted. It must follow the planning of the segments, whose names
// and bytes do not depend on these tracks.
func (r *reader) addForeignTracks(a *index.Builder, head firstBlocks) {
	for _, x := range r.file.Tracks {
		if t := newForeignTrack(x); t != nil {
			r.fitGrid(t, head[x])
			r.tracks = append(r.tracks, *t)
			a.AddAudio(t.Track, r, len(r.tracks)-1)
		}
	}
}

// foreignLead returns the track that times a file of only foreign audio, or nil for another file.
func (r *reader) foreignLead(head firstBlocks) (lead []track) {
	for _, x := range r.file.Tracks {
		if x.Kind == media.Video {
			return nil
		}
		if t := newForeignTrack(x); t != nil && head[x] != nil {
			r.fitGrid(t, head[x])
			lead = append(lead, *t)
		}
	}
	return lead[:min(len(lead), 1)]
}

// newForeignTrack returns nil unless x is DTS, Vorbis, PCM or G.711.
func newForeignTrack(x *matroska.Track) *track {
	const vorbisObjectType = 0xdd
	const blockSizesAt = 21 // after the signature of the identification header (Vorbis I §4.2.2)
	_, vorbis, _ := bytes.Cut(x.CodecPrivate, []byte("\x01vorbis"))
	pcm, bits := pcmType(x)
	t := &track{source: x}
	var entry audioentry.Entry
	switch {
	case x.Kind != media.Audio, x.Obstacle != "", x.SampleRate <= 0, x.Channels == 0:
		return nil
	case strings.HasPrefix(x.CodecID, "A_DTS"):
		entry, t.foreignTicks = audioentry.DTS(x.SampleRate, x.Channels), t.dtsTicks
	case x.CodecID == "A_VORBIS" && len(vorbis) > blockSizesAt:
		sizes := vorbisBlockSizes{1 << (vorbis[blockSizesAt] & 15), 1 << (vorbis[blockSizesAt] >> 4)}
		entry = audioentry.MPEG4(vorbisObjectType, x.CodecPrivate, x.SampleRate, x.Channels)
		t.foreignTicks, t.samplesPerFrame = sizes.ticks, int64(sizes[0]/4)
	case bits >= 8:
		entry = audioentry.PCM(pcm, bits, x.SampleRate, x.Channels)
		t.foreignTicks = func(_, frame []byte) int { return len(frame) / (bits / 8 * x.Channels) }
	default:
		return nil
	}
	t.Track = *index.NewForeignTrack(x.Track, x.Format(), entry.Bytes(), x.SampleRate)
	return t
}

// pcmType returns the QuickTime sample entry type of PCM or G.711, and the bits of a sample. Those are 0 otherwise.
func pcmType(x *matroska.Track) (typ string, bits int) {
	isWave := func(tag byte) bool { return x.CodecID == "A_MS/ACM" && bytes.HasPrefix(x.CodecPrivate, []byte{tag, 0}) }
	switch {
	case strings.HasPrefix(x.CodecID, "A_PCM/INT") && x.BitDepth == 8:
		return "raw ", 8
	case x.CodecID == "A_PCM/INT/LIT":
		return "sowt", x.BitDepth
	case x.CodecID == "A_PCM/INT/BIG":
		return "twos", x.BitDepth
	case isWave(6):
		return "alaw", 8
	case isWave(7):
		return "ulaw", 8
	}
	return "", 0
}

// dtsTicks scales the samples of the core, whose rate is at most 48 kHz.
func (t *track) dtsTicks(_, frame []byte) int {
	return cmp.Or(codec.ParseDTS(frame).Samples, 512) * max(t.ClockRate/44100, 1)
}

// vorbisBlockSizes has the samples of a short and of a long block.
type vorbisBlockSizes [2]int

// ticks returns the samples that a packet completes (Vorbis I §4.3.8). It assumes the modes of libvorbis and ffmpeg:
// one for each block size.
func (s vorbisBlockSizes) ticks(previous, frame []byte) int {
	size := func(packet []byte) int {
		if len(packet) == 0 {
			return s[1]
		}
		return s[packet[0]>>1&1]
	}
	return (size(previous) + size(frame)) / 4
}

// fitGrid sets the grid of a track's frames to that which fits its first blocks best. The steps of Vorbis are barely
// longer than the rounding of a timestamp, so one block does not show it.
func (r *reader) fitGrid(t *track, blocks []matroska.Block) {
	if t.samplesPerFrame == 0 && blocks != nil {
		t.samplesPerFrame = int64(t.foreignTicks(nil, append(blocks[0].Frames(), nil)[0]))
	}
	t.samplesPerFrame = max(t.samplesPerFrame, 1)
	perTick := 2 * math.Pi / float64(t.samplesPerFrame)
	var x, y float64 // for a circular mean
	for _, b := range blocks {
		sin, cos := math.Sincos(perTick * float64(rtp.Ticks(b.Time+r.shift, t.ClockRate)))
		x, y = x+cos, y+sin
	}
	const framesBefore = 1 << 16 // the track may start before the asset
	t.origin = int64(math.Round(math.Atan2(y, x)/perTick)) - framesBefore*t.samplesPerFrame
}

// foreignSamples gives the first frame of each block the time of that, which may be negative.
func (r *reader) foreignSamples(x *frameRun) (s index.SampleRun) {
	var previous []byte
	at, isContiguous := r.pcmStart(x)
	s.DTS = at
	for _, f := range x.frames {
		if !f.isLaced && !isContiguous {
			at += x.track.Silence.Fill(&s, x.track.unround(f.time+r.shift)-at)
		}
		duration := x.track.foreignTicks(previous, f.data)
		s.Add(f.data, duration, 0, true)
		at, previous = at+int64(duration), f.data
	}
	return s
}

// pcmStart returns the start of a run of contiguous PCM in ticks, or 0 and false for any other run. Its blocks may vary
// in size and follow no grid, but their timestamps are rounded up as far as down.
func (r *reader) pcmStart(x *frameRun) (int64, bool) {
	t := x.track
	if _, bits := pcmType(t.source); bits == 0 || x.frames == nil {
		return 0, false
	}
	var starts []int64
	var elapsed int64
	for _, f := range x.frames {
		if !f.isLaced {
			starts = append(starts, rtp.Ticks(f.time+r.shift, t.ClockRate)-elapsed)
		}
		elapsed += int64(t.foreignTicks(nil, f.data))
	}
	earliest, latest := slices.Min(starts), slices.Max(starts)
	if rtp.Duration(latest-earliest, t.ClockRate) > blockRounding {
		return 0, false
	}
	return earliest + (latest-earliest)/2, true
}

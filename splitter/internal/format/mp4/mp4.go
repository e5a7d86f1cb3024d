// Package mp4 packages a live flow as fragmented MP4 (ISO/IEC 14496-12 §8.8). Each fragment holds one video frame and
// the audio that arrived with it, and is built once for all viewers.
//
//	video and audio frames ──► fragment ──► fragment ──► …   (a list; each viewer has a position in it)
//
// The output has at most one video track (H.264, H.265, AV1 or VP9) and one audio track (AAC, Opus, or G.711 as FLAC).
// MPEG audio is used only if the flow has none of these. For HLS and DASH, a fragment can also bring all further tracks
// along, outside its bytes: see Program.
//
// The package starts no goroutines and knows nothing of HTTP. Boxes are written by hand, so that a fragment takes one
// buffer of the exact size.
package mp4

import (
	"context"
	"errors"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/backlog"
	"weir/splitter/internal/media/codec"
)

// ErrTracks is returned for a flow that has no supported track.
var ErrTracks = errors.New("no H.264, H.265, AV1, VP9, AAC, MPEG audio, Opus or G.711 track")

// A Packager turns the frames of one flow into fragments. WriteFrame and Close must not be called concurrently. The
// other methods are safe for concurrent use.
type Packager struct {
	media.PlainSink
	video *videoTrack  // nil for an audio-only stream
	audio *audioTrack  // nil for a video-only stream
	init  *InitSegment // nil until the codec configuration is known

	program *programWriter // nil unless NewProgramPackager has made the packager
	startup *startupBuffer // nil once the output has started
	omitted *media.Track   // the main audio if the output lacks its content, or nil

	start time.Duration // see StartAt
	shift time.Duration // added to all decode times

	reusesFragments bool

	tail    *Fragment
	tracker *backlog.LiveEdgeTracker[Fragment]
}

// NewPackager returns a packager for a flow with the given tracks.
func NewPackager(tracks []media.Track) (*Packager, error) { return newPackager(tracks, nil) }

// newPackager muxes lastResort, which may be nil, if none of the tracks is supported.
func newPackager(tracks []media.Track, lastResort *media.Track) (*Packager, error) {
	p := &Packager{tail: &Fragment{Link: backlog.NewLink[Fragment]()}}
	p.tracker = backlog.New(p.tail, (*Fragment).position, (*Fragment).Relink)
	if t := media.Select(tracks, media.Video, media.Is(media.H264, media.H265, media.AV1, media.VP9)); t != nil {
		p.video = &videoTrack{Track: *t}
	}
	p.audio = selectAudio(tracks, p.video != nil)
	if p.video == nil && p.audio == nil {
		if lastResort == nil {
			return nil, ErrTracks
		}
		p.audio = &audioTrack{audioFormat: newAlternateFormat(lastResort)}
	}
	switch {
	case p.video == nil:
		p.audio.start(0)
		if !p.audio.isDescribedByFrames() {
			p.init = InitSegmentOf(new(p.audio.TrackConfig))
		}
	case p.audio == nil:
		p.omitted = media.Select(tracks, media.Audio, media.Any)
	default:
		p.startup = &startupBuffer{}
		best := media.Select(tracks, media.Audio, media.Any)
		if best.Language != p.audio.track.Language || best.Role != p.audio.track.Role {
			p.omitted = best
		}
	}
	return p, nil
}

// Tracks implements frames.Sink.
func (p *Packager) Tracks() (tracks []media.Track) {
	if p.video != nil {
		tracks = append(tracks, p.video.Track)
	}
	if p.audio != nil {
		tracks = append(tracks, p.audio.track)
	}
	if p.program != nil {
		tracks = append(tracks, p.program.tracks...)
	}
	return tracks
}

// WriteFrame implements frames.Sink.
func (p *Packager) WriteFrame(f *media.Frame) {
	if p.program == nil || p.program.write(f) {
		p.mux(f)
	}
}

// mux takes a frame for the fragments' bytes.
func (p *Packager) mux(f *media.Frame) {
	switch {
	case p.startup != nil:
		p.hold(f)
	case f.Video != nil:
		p.writeVideo(f)
	default:
		p.writeAudio(f)
	}
}

// StartAt makes the next fragment begin at the given decode time, so that the output continues an earlier one. It must
// not be called concurrently with WriteFrame.
func (p *Packager) StartAt(at time.Duration) { p.start = at }

// Shift adds an offset to all times. It replaces StartAt, and must be called before the first frame.
func (p *Packager) Shift(offset time.Duration) { p.shift = offset }

// Newest returns the most recent fragment. If there is none yet, it returns an empty placeholder whose successor will
// be the first fragment.
func (p *Packager) Newest() *Fragment { return p.tracker.Newest() }

// duration converts ticks of the first track to a duration.
func (p *Packager) duration(ticks int64) time.Duration { return rtp.Duration(ticks, p.timescale()) }

// Close ends the stream for all viewers.
func (p *Packager) Close() { p.tail.End() }

// Start returns the newest fragment at which a player can start, waiting for one if necessary. It returns nil if the
// stream ends or ctx is done first.
func (p *Packager) Start(ctx context.Context) *Fragment {
	return p.tracker.Start(ctx, (*Fragment).Next)
}

// Skip lets a slow viewer catch up. Given the viewer's next fragment f, it normally returns f. If the viewer is far
// behind, it returns the newest keyframe instead, or the live edge if there is no newer keyframe and the backlog
// exceeds 16 MiB.
func (p *Packager) Skip(f *Fragment) *Fragment { return p.tracker.Skip(f) }

// timescale returns the clock rate of the first track.
func (p *Packager) timescale() int {
	if p.video != nil {
		return p.video.ClockRate
	}
	return p.audio.track.ClockRate
}

// publish builds fragment f from runs and appends it to the list of fragments. The caller sets only f's flags, such as
// Key.
func (p *Packager) publish(runs []sampleRun, f *Fragment) {
	f.Link, f.Head, f.number = backlog.NewLink[Fragment](), p.init, p.tail.number+1
	if p.start > 0 {
		p.shift = (p.start - p.duration(runs[0].dts) + time.Millisecond).Truncate(time.Millisecond)
		p.start = 0
	}
	f.PTS = p.duration(runs[0].dts + int64(runs[0].samples[0].ptsOffset))
	for i := range runs {
		runs[i].dts += codec.Ticks(p.shift, p.init.configs[runs[i].track-1].ClockRate)
	}
	f.Begins, f.Lasts = p.duration(runs[0].dts), p.duration(runs[0].duration())
	f.shift = p.shift
	if p.program != nil && p.program.complete(f) { // a new init segment makes a discontinuity in all playlists
		p.init = InitSegmentOf(f.Head.configs...)
		p.init.Layer, f.Head = f.Head.Layer, p.init
	}
	if p.reusesFragments {
		f.Bytes, f.pooled = marshalPooled(f.number, runs)
	} else {
		f.Bytes = marshalFragment(f.number, runs)
	}
	f.offset, f.end = p.tail.end, p.tail.end+int64(len(f.Bytes))
	if f.Key {
		p.tracker.Add(f, f)
	} else {
		p.tracker.Add(f, nil)
	}
	p.tail.Add(f)
	p.tail = f
}

// ReuseFragments makes the packager reuse the memory of each fragment after its Release. It must then have only one
// reader. Call it before the first frame.
func (p *Packager) ReuseFragments() { p.reusesFragments = true }

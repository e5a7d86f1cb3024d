package hlssource

import (
	"context"
	"fmt"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
)

// A program is what a source has beside its main video and audio: extra renditions and variants, markers and metadata.
// They follow the main playlist, which reports each of its segments with begin.
type program struct {
	trackList
	playhead
	isWanted func(*extra) bool // reports whether viewers can use an extra
	extras   []*extra
	markers  *outputTrack
	leftOut  []string // warnings

	// The instant of the sender reports, by which audio is synchronized.
	startPTS  time.Duration // of the first video frame, or of the first audio frame without video
	startDate time.Time
}

func newProgram(main *playlistFollower) *program {
	feed := main.client.Feed
	return &program{trackList: trackList{warn: feed.Warn}, isWanted: func(e *extra) bool {
		if e.labels.Kind == media.Video {
			return feed.WantsVariant(e.variant)
		}
		return feed.WantsExtras(e.labels.Kind)
	}}
}

// maxExtras limits the extra renditions of a source.
const maxExtras = 24

// addExtras adds renditions of the multivariant playlist that lists main.
func (p *program) addExtras(main *playlistFollower, all []playlist.Media) {
	for _, m := range all {
		if len(p.extras) == maxExtras {
			p.leftOut = append(p.leftOut, "the source has more than 24 extra renditions; the others are left out")
			return
		}
		p.addExtra(main.forExtra(renditionURI(m), maxExtraBytes), manifest.LabelsOf(&m), keyOf(&m))
	}
}

func (p *program) addExtra(l *playlistFollower, labels media.Track, name string) {
	p.extras = append(p.extras, &extra{
		playlistFollower: l, placer: placer{playhead: &p.playhead}, program: p, labels: labels, name: name,
	})
}

// addVariants adds the video of the variants below v, and returns the bit rate to declare for v's own. audio is the
// main audio, or nil.
func (p *program) addVariants(v *loadedVariant, audio *bmff.Track) (bitRate int) {
	// The audio of a ladder must be what browsers play, and subtitles and markers are packaged with it.
	switch {
	case audio == nil && len(v.groups.subtitles())+len(v.main.latest.Markers) > 0,
		audio != nil && !media.Is(media.AAC, media.LATM, media.Opus)(&audio.Track):
		p.leftOut = append(p.leftOut, "the other variants are left out, since the audio is not AAC or Opus")
		return 0
	}
	for i, lower := range v.lower {
		t := videoOf(&lower)
		t.Captions = v.groups.captions()
		name := fmt.Sprintf("with BANDWIDTH=%d", lower.Bandwidth)
		p.addExtra(v.main.forExtra(variantURI(v.groups.of, lower), maxVariantBytes), t, name)
		p.extras[len(p.extras)-1].variant = i
	}
	return v.bitRate
}

// extraOpenTimeout is how long an open source waits for the formats of its extra audio. Slower tracks are added later.
const extraOpenTimeout = 300 * time.Millisecond

// openAudio starts to learn the formats of the extra audio near a date. The caller must call finish.
func (p *program) openAudio(ctx context.Context, date time.Time) (finish func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, e := range p.extras {
		if e.labels.Kind == media.Audio {
			wg.Go(func() {
				defer proxy.Recover(e.client.Log, proxy.ScopeSource, nil)
				e.open(ctx, date) //nolint:errcheck // run tries again, and warns
			})
		}
	}
	return func() {
		defer cancel()
		defer time.AfterFunc(extraOpenTimeout, cancel).Stop()
		wg.Wait()
	}
}

// describe adds the program's tracks after the main ones, and completes the SDP.
func (p *program) describe() (err error) {
	for _, e := range p.extras {
		e.declare()
	}
	p.desc, err = p.trackList.describe()
	return err
}

// addMain adds the main tracks, and then the one for markers.
func (p *program) addMain(tracks ...media.Track) {
	for _, t := range tracks {
		p.add(t)
	}
	p.markers = p.add(media.SparseTrack(media.SCTE35, 0))
}

// start runs the extras until stop is called, which waits for them.
func (p *program) start(ctx context.Context, to live.Sink) (stop func()) {
	p.sink = to
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, e := range p.extras {
		wg.Go(func() { e.run(ctx) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// begin is called before the first frame of each segment of the main playlist, with that frame's PTS in the source.
func (p *program) begin(s *downloadedSegment, pts, offset time.Duration) {
	p.announce()
	s.feed.SetSubstituted(s.isSubstitute)
	for _, text := range p.leftOut {
		p.warn(text)
	}
	for _, m := range s.markers {
		p.markers.writeSparse(m.section, pts+offset+m.at, 0)
	}
	p.set(span{s.listing, pts, offset})
}

// report sends sender reports that synchronize audio or video with the first track. They are for the present, since the
// RTP timestamps of the first reports may have wrapped.
func (p *program) report(t *outputTrack) {
	sink := t.sink()
	if sink == nil || t.Codec.IsSparse() || t.IsSidecar {
		return
	}
	now := time.Duration(p.dts.Load())
	date := rtp.NTP(p.startDate.Add(now - p.startPTS))
	sink.Report(0, date, uint32(rtp.Ticks(now, p.markers.ClockRate))) // a sparse track has the first track's rate
	sink.Report(t.ID, date, uint32(rtp.Ticks(now, t.ClockRate)))
}

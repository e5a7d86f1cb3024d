package ladder

import (
	"maps"
	"slices"
	"sync"
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/derive"
	"weir/splitter/internal/output/remux"
)

// audioTimeout is how long the audio may be missing before it comes from another rendition, or is replaced by silence.
const audioTimeout = 500 * time.Millisecond

// supplierTTL is how long a supplier that has video but no audio is kept, before the next one is tried.
const supplierTTL = 3 * time.Second

// An audioPackager packages the audio and the sparse tracks of a ladder, which one rendition at a time supplies.
type audioPackager struct {
	muxer        *hls.Muxer
	chain        fragmentChain
	supplier     *rendition // nil while there is none
	detach       func()
	attachedAt   time.Duration // Packager.progress when it became the supplier
	lastProgress time.Duration // and when it last had audio

	mu       sync.Mutex
	packager *mp4.Packager
	sections []sdp.Media           // the packager's tracks; their indexes are the IDs
	ends     map[int]time.Duration // of the last frame of each audio track
	hasFrame bool                  // audio has arrived since the last work
}

// workAudio passes new audio to its muxer. If there is none, it looks for another supplier, and then pads the track.
func (p *Packager) workAudio() {
	if p.needsSupplier() {
		p.findSupplier()
	}
	a := p.audio
	if a == nil {
		return
	}
	a.mu.Lock()
	if a.hasFrame {
		a.hasFrame, a.lastProgress = false, p.progress
	}
	isMissing := p.progress-a.lastProgress > audioTimeout
	isPadded := isMissing && a.packager.PadAudio(p.end-audioTimeout)
	a.mu.Unlock()
	a.muxer.Add(a.chain.take()...)
	if isMissing && !isPadded {
		a.muxer.FillGap(p.end - audioTimeout)
	}
}

func (p *Packager) needsSupplier() bool {
	a := p.audio
	if a == nil || a.supplier == nil {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	isMute := !a.hasFrame && p.progress-a.lastProgress > audioTimeout && p.progress-a.attachedAt > supplierTTL
	return isMute || p.silenceOf(a.supplier) > audioTimeout
}

// findSupplier attaches the next rendition that delivers, and whose audio can continue that of the ladder.
func (p *Packager) findSupplier() {
	others := p.renditions
	if a := p.audio; a != nil && a.supplier != nil {
		i := slices.Index(others, a.supplier)
		others = slices.Concat(others[i+1:], others[:i])
	}
	for _, r := range others {
		if r.clock == nil || r.lacksAudio || p.silenceOf(r) > audioTimeout {
			continue
		}
		if p.audio == nil {
			p.audio = newAudioPackager(r, p.Ladder)
		}
		a := p.audio
		r.lacksAudio = a == nil || !a.fits(r)
		if r.lacksAudio {
			continue
		}
		a.detachSupplier()
		sink := &audioSink{audioPackager: a, clock: r.clock, feed: r.member.Stage.Feed, flow: r.member.Stage.Flow}
		sink.starts = maps.Clone(a.ends)
		sink.cutoff = remux.Cutoff{Flow: sink.flow, Time: p.Cutoff}
		sink.AddTracks(r.member.Stage.Tracks())
		a.supplier, a.attachedAt, a.lastProgress = r, p.progress, p.progress
		stop := derive.Supply(sink.feed, p.Feed)
		detach := r.member.Attach(sink, p.history(len(a.ends) > 0)) // what is not new is dropped
		a.detach = func() { detach(); stop() }
		return
	}
}

// optionalSections returns the audio and sparse tracks among a flow's media sections, and their IDs.
func optionalSections(f *flow.Flow) (sections []sdp.Media, ids []int) {
	for i, m := range f.Session().Media {
		if m.IsPlayable() && (m.Type == string(media.Audio) || media.IsSparse(&m)) {
			sections, ids = append(sections, m), append(ids, i)
		}
	}
	return sections, ids
}

// newAudioPackager returns nil if the rendition has no audio that MP4 can carry.
func newAudioPackager(r *rendition, l *hls.Ladder) *audioPackager {
	sections, _ := optionalSections(r.member.Stage.Flow)
	packager, err := mp4.NewProgramPackager(remux.WithAAC(r.member.Stage.Feed, media.Tracks(sections)))
	if err != nil {
		return nil
	}
	packager.ReuseFragments()
	return &audioPackager{
		muxer: l.Member(hls.AudioMember, 0), chain: fragmentChain{packager.Newest()}, packager: packager,
		sections: sections, ends: map[int]time.Duration{},
	}
}

func (a *audioPackager) fits(r *rendition) bool {
	sections, _ := optionalSections(r.member.Stage.Flow)
	a.mu.Lock()
	defer a.mu.Unlock()
	_, ok := media.Match(a.sections, sections, false)
	return ok
}

// detachSupplier does nothing if a is nil, or has no supplier.
func (a *audioPackager) detachSupplier() {
	if a != nil && a.supplier != nil {
		a.detach()
		a.supplier, a.detach = nil, nil
	}
}

// padLostSource extends the audio with silence to the end of the video, if the supplier has lost its source. The last
// audio that an encoder sends is up to 0.3 s older than its video, and hls.js can stay stalled at a hole of that size
// before a discontinuity. The audio of a source that merely pauses, or that another process takes over, is yet to come.
func (a *audioPackager) padLostSource() {
	r := a.supplier
	if r == nil || r.member.Stage.Feed.State() != live.Away || r.member.Stage.Feed.IsLeaving() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.ends) > 0 && !r.clock.isLost.Load() {
		a.packager.PadAudio(r.clock.videoEnd())
		a.packager.Finish()
	}
}

// An audioSink passes the frames of one supplier to the packager.
type audioSink struct {
	media.PlainSink
	*audioPackager
	clock  *renditionClock
	feed   *live.Feed
	flow   *flow.Flow
	cutoff remux.Cutoff
	tracks []media.Track // of the supplier
	ids    map[int]int   // of the packager's tracks, by those of the supplier's

	// starts has where the last supplier has ended. The packager would take a short overlap for jitter, and repeat it.
	starts map[int]time.Duration

	// After an outage, audio returns before the video frame that invalidates the clock. It is dropped until the video
	// is near the end of its gap.
	end, gapEnd time.Duration // as PTS of the supplier
}

func (s *audioSink) Tracks() []media.Track { return s.tracks }

// AddTracks implements frames.Sink.
func (s *audioSink) AddTracks(all []media.Track) (added []media.Track) {
	sections, ids := optionalSections(s.flow)
	s.mu.Lock()
	defer s.mu.Unlock()
	index, _ := media.Match(s.sections, sections, false)
	for j := range index {
		if index[j] < 0 {
			index[j], s.sections = len(s.sections), append(s.sections, sections[j])
		}
	}
	s.packager.AddTracks(remux.WithAAC(s.feed, media.Tracks(s.sections)))
	taken := s.packager.Tracks()
	if s.ids == nil {
		s.ids = map[int]int{}
	}
	for _, t := range all {
		j := slices.Index(ids, t.ID)
		if j < 0 {
			continue
		}
		for _, o := range taken {
			ours := t
			if o.IsDerived {
				ours = media.Derive(&t, o.Codec)
			}
			if _, isKnown := s.ids[ours.ID]; !isKnown && o.OriginalID() == index[j] {
				s.ids[ours.ID], added = o.ID, append(added, ours)
			}
		}
	}
	s.tracks = append(s.tracks, added...)
	return added
}

// TakesPromises implements frames.Sink.
func (*audioSink) TakesPromises() bool { return true }

func (s *audioSink) WriteFrame(f *media.Frame) {
	if f.Audio != nil {
		if f.PTS-s.end > audioTimeout {
			s.gapEnd = f.PTS
		}
		s.end = max(s.end, f.PTS+f.Duration)
	}
	if !s.clock.isValidAt(s.gapEnd-audioTimeout) || s.cutoff.Drops(f.PTS, f.Duration) {
		return
	}
	moved := s.clock.move(f)
	s.mu.Lock()
	defer s.mu.Unlock()
	moved.Track, s.hasFrame = s.ids[f.Track], s.hasFrame || f.Audio != nil
	if f.Audio != nil {
		if moved.PTS+moved.Duration/2 < s.starts[moved.Track] {
			return
		}
		s.padPause(moved.Track, moved.PTS)
		s.ends[moved.Track] = moved.PTS + moved.Duration
	}
	s.packager.WriteFrame(&moved)
}

// maxPaddedPause is the longest pause of the audio that becomes silence, and not a gap. Video takes about as long a one
// for a slow frame, as before the switch from a frozen encoder, and DASH players stop at a Period without audio.
const maxPaddedPause = 1500 * time.Millisecond

// padPause fills the start of a pause before a frame with silence. The packager fills the last second itself. s.mu must
// be held.
func (s *audioSink) padPause(track int, pts time.Duration) {
	end, hasStarted := s.ends[track]
	if pause := pts - end; hasStarted && pause > audioTimeout && pause <= maxPaddedPause {
		s.packager.PadAudio(pts - audioTimeout)
	}
}

// Finish implements frames.Sink.
func (s *audioSink) Finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.packager.Finish()
}

package live

import (
	"context"
	"time"

	"weir/proxy/monitor/stream"
	"weir/splitter/internal/media"
)

// A Ladder lists the encodings of a feed's video between which HLS and DASH players may switch. It is immutable.
type Ladder struct {
	Renditions []Rendition // the first one that delivers audio supplies the audio and the sparse tracks
	// HasOneClock says that a frame has the same source timestamp in all renditions, as in the variants of a playlist.
	HasOneClock bool
}

// A Rendition is the feed of one encoding. It may be the feed that has the ladder.
type Rendition struct {
	Key StreamKey
}

// SetLadder gives the feed a ladder, or with nil removes it. The feed's source calls it, before it first plays and
// whenever the ladder changes.
func (f *Feed) SetLadder(l *Ladder) { f.ladder.Store(l) }

// Ladder returns the feed's ladder, or nil.
func (f *Feed) Ladder() *Ladder { return f.ladder.Load() }

// SetSubstituted says that the main video track carries a lower rendition, because the best one has failed. It does
// nothing if f is nil.
func (f *Feed) SetSubstituted(is bool) {
	if f != nil {
		f.substituted.Store(is)
	}
}

// IsSubstituted returns the value of SetSubstituted.
func (f *Feed) IsSubstituted() bool { return f.substituted.Load() }

// IsVariant reports whether k selects one video of a configured source by its height.
func (r *Registry) IsVariant(k StreamKey) bool {
	return Height(k.Query) > 0 && r.IsSource(k.Path) && !r.IsLadder(k.Path)
}

// UseVariant is UseTracks for only the nth of the feed's alternate video tracks, counted from 0.
func (f *Feed) UseVariant(n int) (release func()) {
	demand := &f.variants[n%len(f.variants)]
	demand.Add(1)
	return func() { demand.Add(-1) }
}

// WantsVariant is WantsExtras for the nth alternate video track.
func (f *Feed) WantsVariant(n int) bool {
	return f.WantsExtras(media.Video) || f != nil && f.variants[n%len(f.variants)].Load() > 0
}

// OpenRendition returns the feed of a rendition once it plays. That feed stays for at least DefaultJoinGrace.
func (f *Feed) OpenRendition(ctx context.Context, r Rendition) (*Feed, error) {
	if r.Key == f.StreamKey {
		return f, nil
	}
	return f.reg.Open(ctx, r.Key)
}

// HoldRendition holds the feed until it has ended or ctx is done. It then stays for DefaultJoinGrace, in which another
// packager may open it.
func (f *Feed) HoldRendition(ctx context.Context) {
	defer f.Hold()()
	f.WaitEnded(ctx)
	f.extendGrace()
}

// PublishedSince is Publishing.PublishedSince for a rendition of the feed's ladder.
func (f *Feed) PublishedSince(r Rendition) time.Time {
	return f.reg.cfg.Publishing.PublishedSince(r.Key.Path)
}

// A RenditionStatus describes a rendition while it is packaged.
type RenditionStatus struct {
	Path, Name   string // Name is the one in file names
	Height       int
	GOP          time.Duration
	IsDelivering bool
	IsAligned    bool // it has the keyframes of the first rendition that started
	SharesClock  bool // it is matched to another by their source timestamps
}

// A LadderOutput is an Output that packages a ladder.
type LadderOutput interface {
	// Renditions returns nil unless this edge is packaging the ladder.
	Renditions() []RenditionStatus
	// Maintain does the work that the feed's packets otherwise trigger, and reports whether the output is in use.
	Maintain() (isInUse bool)
}

// Renditions is LadderOutput.Renditions.
func (f *Feed) Renditions() []RenditionStatus {
	if out := findOutput[LadderOutput](f); out != nil {
		return out.Renditions()
	}
	return nil
}

// FlushLadder is LadderOutput.Maintain. The source of a ladder must call it regularly while the feed has no packets.
func (f *Feed) FlushLadder() (isInUse bool) {
	out := findOutput[LadderOutput](f)
	return out != nil && out.Maintain()
}

// HeightOf returns the height of the first video among tracks, or 0.
func HeightOf(tracks []stream.Track) int {
	for _, t := range tracks {
		if t.Height > 0 {
			return t.Height
		}
	}
	return 0
}

// Smallest returns the running rendition of the feed's ladder that has the smallest video, or else f.
func (f *Feed) Smallest() *Feed {
	l := f.Ladder()
	if l == nil {
		return f
	}
	smallest, least := f, HeightOf(f.TrackInfo())
	for _, r := range l.Renditions {
		if m := f.reg.Active(r.Key); m != nil && m.State() == Up {
			if height := HeightOf(m.TrackInfo()); height > 0 && height < least {
				smallest, least = m, height
			}
		}
	}
	return smallest
}

// Renditions describes the ladder at path, or returns nil. Keyframes are known only while this edge packages it.
func (r *Registry) Renditions(path string) (all []stream.Rendition) {
	if f := r.Active(StreamKey{Path: path}); f != nil {
		for _, s := range f.Renditions() {
			d := stream.Rendition{Path: s.Path, Name: s.Name, State: stream.Failed, Height: s.Height}
			if s.IsDelivering {
				d.State, d.GOP, d.IsAligned = stream.Live, Seconds(s.GOP), &s.IsAligned
				d.Sync = "arrival"
				if s.SharesClock {
					d.Sync = "timestamps"
				}
			}
			all = append(all, d)
		}
	}
	if all != nil {
		return all
	}
	for _, m := range r.Members(path) {
		d := stream.Rendition{Path: m, State: r.States.Status(m).State}
		if f := r.Active(StreamKey{Path: m}); f != nil {
			d.State, d.Height = f.Progress.Status().State, HeightOf(f.TrackInfo())
		} else if r.HasPublisher(m) { // at another edge
			d.State = stream.Live
		}
		all = append(all, d)
	}
	return all
}

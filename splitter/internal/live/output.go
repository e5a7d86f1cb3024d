package live

import (
	"context"
	"slices"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/flow"
)

// An Output is the state that one protocol or packager keeps per feed, such as an HLS muxer. To read media, it joins
// the feed's flow as a flow.Receiver, and the fan-out workers call it directly.
type Output interface {
	// Close is called once, when the feed has ended, and disconnects the output's viewers. It may wait briefly for
	// them to receive the last packets, unless ctx is done. The outputs of a feed are closed concurrently.
	Close(ctx context.Context)
}

// A ResettableOutput is an Output that reads Feed.Elementary.
type ResettableOutput interface {
	// Reset is called when the tracks of an MPEG-TS feed have changed. The output stops, and starts over with its next
	// viewer. Reset must not block.
	Reset()
}

// A PausableOutput is an Output that holds media back until more arrives.
type PausableOutput interface {
	// SourceLost is called when the feed has become Away. It must not block.
	SourceLost()
	// EndSegment implements Feed.EndSegment for the feed with the given key, which may be a rendition.
	EndSegment(StreamKey) time.Time
}

// A DiagnosticOutput is an Output that explains why the feed's other outputs lack media.
type DiagnosticOutput interface {
	// Check is called regularly while a source plays.
	Check(now time.Time)
	// Problems returns why viewers get no media, or "", and which tracks the outputs omit.
	Problems() (problem string, warnings []string)
}

// An OutputKind identifies a type of Output. Each feed has at most one output of a kind for each choice of audio.
type OutputKind[T Output] struct {
	// New returns an idle output. It must start nothing, since its result is discarded if another call wins a race.
	New func(*Feed) T
	// NewFor replaces New for an output that carries one audio track. audio is its ID, or media.DefaultAudio.
	NewFor func(f *Feed, audio int) T
}

// An outputKey identifies an output whose audio is not the default.
type outputKey[T Output] struct {
	kind  *OutputKind[T]
	audio int
}

// Of returns the feed's output of this kind, and creates it on first use. Only the first call takes a lock.
func (k *OutputKind[T]) Of(f *Feed) T { return k.For(f, media.DefaultAudio) }

// For is like Of, for the viewers who have chosen the audio track with the given ID.
func (k *OutputKind[T]) For(f *Feed, audio int) T {
	var key any = k
	if audio != media.DefaultAudio {
		key = outputKey[T]{k, audio}
	}
	if out, ok := f.outputs.Load(key); ok {
		return out.(T)
	}
	var created T
	if k.NewFor != nil {
		created = k.NewFor(f, audio)
	} else {
		created = k.New(f)
	}
	f.mu.Lock()
	out, existed := f.outputs.LoadOrStore(key, created)
	isLate := f.isClosed && !existed
	f.mu.Unlock()
	if isLate {
		created.Close(context.Background())
	}
	return out.(T)
}

func (f *Feed) allOutputs() (all []Output) {
	for _, out := range f.outputs.Range {
		all = append(all, out.(Output))
	}
	return all
}

func (f *Feed) closeOutputs(ctx context.Context) {
	f.mu.Lock()
	f.isClosed = true
	outputs := f.allOutputs()
	f.mu.Unlock()
	var wg sync.WaitGroup
	for _, out := range outputs {
		wg.Go(func() {
			defer proxy.Recover(f.Log, proxy.ScopePackager, nil)
			out.Close(ctx)
		})
	}
	wg.Wait()
}

func (f *Feed) resetOutputs() {
	for _, out := range f.allOutputs() {
		if r, ok := out.(ResettableOutput); ok {
			r.Reset()
		}
	}
}

// findOutput returns an output of the feed that implements the interface T, or nil.
func findOutput[T any](f *Feed) (none T) {
	for _, out := range f.outputs.Range {
		if found, ok := out.(T); ok {
			return found
		}
	}
	return none
}

func (f *Feed) problems() (problem string, warnings []string) {
	if d := findOutput[DiagnosticOutput](f); d != nil {
		problem, warnings = d.Problems()
	}
	return problem, append(warnings, f.warnings.list()...)
}

// extraKinds are the kinds of tracks that a source may fetch on demand, in the order of Feed.demand.
var extraKinds = [...]media.Kind{media.Video, media.Audio, media.Text}

// UseTracks records that an output carries some of the feed's tracks, until it calls release.
func (f *Feed) UseTracks(tracks []media.Track) (release func()) {
	var used []int
	for _, t := range tracks {
		if f.isExtra(&t) {
			used = append(used, slices.Index(extraKinds[:], t.Kind))
		}
	}
	count := func(delta int32) {
		for _, i := range used {
			f.demand[i].Add(delta)
		}
	}
	count(1)
	return sync.OnceFunc(func() { count(-1) })
}

// isExtra reports whether t is more than the main video and audio. It may be a track of the demuxed flow.
func (f *Feed) isExtra(t *media.Track) bool {
	switch {
	case t.Kind != media.Audio:
		return t.Kind == media.Text || t.Kind == media.Video && t.Role == media.Alternate
	case f.IsTS():
		return slices.ContainsFunc(media.Tracks(f.Flow.Session().Media), func(o media.Track) bool {
			return o.Kind == media.Audio && o.Language == t.Language && o.Label == t.Label
		})
	}
	main := media.Select(media.Tracks(f.SDP.Media), media.Audio, media.Any)
	return main != nil && t.ID != main.ID
}

// WantsExtras reports whether a source should fetch further video, audio or text tracks, which cost extra. f may be
// nil. The hidden feed of a fallback or a publisher cannot know, and always wants them.
func (f *Feed) WantsExtras(kind media.Kind) bool {
	return f != nil && (f.demand[slices.Index(extraKinds[:], kind)].Load() > 0 || f.IsInput())
}

// Converters is Registry.Converters.
func (f *Feed) Converters() *ffmpeg.Pool { return f.reg.Converters() }

// NewGroup returns an empty group of receivers that the feed's fan-out workers serve.
func (f *Feed) NewGroup() *flow.ReceiverGroup { return f.reg.cfg.Pool.NewGroup() }

const (
	// WorkQuantum is how many bytes of packets an output processes in one Flush, before its worker serves others.
	WorkQuantum = 256 << 10
	// KeyframeTimeout is how long a new viewer waits for its first keyframe.
	KeyframeTimeout = 15 * time.Second
)

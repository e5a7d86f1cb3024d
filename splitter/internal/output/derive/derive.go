// Package derive converts the audio of live streams to AAC or Opus, for outputs in which the original would not play.
//
//	flow ──► backlog of original frames ──► ffmpeg, or the edge that runs it ──► promises ──► Reader ──► output
//
// A derived track's frames lie on a fixed grid of the flow's timeline, so their times are known as soon as the original
// arrives. Each is a media.Promise. HLS and DASH package those at once, and wait for their data only when a player
// requests it. Other outputs take a frame when it has its data. Either demand starts ffmpeg, on the whole backlog.
//
// Lock order: an output's lock, feedConversions.mu, conversion.mu, the flow's lock.
package derive

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy/monitor/alert"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/flow"
)

// Originals returns the tracks that must and can be converted for an output; see media.Unplayable.
func Originals(tracks []media.Track, plays func(*media.Track) bool) []media.Track {
	isUseless := func(t media.Track) bool { return !canConvert(&t) && !plays(&t) }
	return media.Unplayable(slices.DeleteFunc(slices.Clone(tracks), isUseless), plays)
}

// feedConversions is the live.Output that owns the conversions of a feed.
type feedConversions struct {
	feed    *live.Feed
	running sync.WaitGroup
	ladder  atomic.Pointer[feedConversions] // see Supply

	mu        sync.Mutex
	byID      map[int]*conversion // by derived track; nil once the feed has ended
	problem   error               // why a viewer last got no converted audio
	problemAt time.Time
	cause     error // of the last ffmpeg.ErrFailed, for operators
}

var outputs = live.OutputKind[*feedConversions]{New: func(f *live.Feed) *feedConversions {
	return &feedConversions{feed: f, byID: map[int]*conversion{}}
}}

// get returns the conversion for a derived track of src. It replaces that of an earlier flow.
func (o *feedConversions) get(src *flow.Flow, t *media.Track) *conversion {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c := o.byID[t.ID]; c != nil && c.flow == src {
		return c
	} else if c != nil {
		c.close()
	}
	c := newConversion(o, src, t)
	if o.byID == nil {
		c.close()
	} else {
		o.byID[t.ID] = c
	}
	return c
}

// Close implements live.Output.
func (o *feedConversions) Close(context.Context) {
	o.mu.Lock()
	for _, c := range o.byID {
		c.close()
	}
	o.byID = nil
	o.mu.Unlock()
	o.running.Wait()
}

// Err returns why a new listener of a derived track would get no audio, or nil. It is one of the reasons in package
// ffmpeg.
func Err(f *live.Feed, t *media.Track) error {
	o := outputs.Of(f)
	o.mu.Lock()
	c := o.byID[t.ID]
	o.mu.Unlock()
	if c != nil {
		return c.Err()
	}
	return startErr(f)
}

// startErr returns why no further conversion can start. One at another edge takes no process here.
func startErr(f *live.Feed) error {
	err := f.Converters().Err()
	if errors.Is(err, ffmpeg.ErrLimit) && ownerOf(f) != (owner{}) {
		return nil
	}
	return err
}

// Report shows a result of Err that affects a viewer in the feed's status, and as an alert. nil ends the alert.
func Report(f *live.Feed, problem error) {
	if errors.Is(problem, ffmpeg.ErrOff) {
		return
	}
	if problem != nil {
		f.Warn(problem.Error())
	}
	o := outputs.Of(f)
	o.mu.Lock()
	defer o.mu.Unlock()
	if problem != nil || !errors.Is(o.problem, errSlow) { // new output does not disprove that one, so it expires
		o.problem, o.problemAt = problem, time.Now()
	}
}

func (o *feedConversions) setCause(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cause = err
}

// Alerts returns the source of the alerts of Report.
func Alerts(feeds *live.Registry) alert.Source {
	return func() (all []alert.Alert) {
		for _, f := range feeds.Streams() {
			o := outputs.Of(f)
			o.mu.Lock()
			if o.problem != nil && time.Since(o.problemAt) < ffmpeg.FailureTTL {
				a := alert.Alert{
					Kind: alert.ConversionFailed, Path: f.Path, Query: f.RedactedQuery(), Message: o.problem.Error(),
				}
				if o.cause != nil && errors.Is(o.problem, ffmpeg.ErrFailed) {
					a.Error = o.cause.Error()
				}
				all = append(all, a)
			}
			o.mu.Unlock()
		}
		return all
	}
}

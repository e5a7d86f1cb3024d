// Package segmentaudio converts stored audio to AAC one segment at a time, for VOD and time-shift.
//
// Each segment has an ffmpeg process of its own, yet segments join like the output of one encoder. All AAC frames lie
// on one grid of the media's timeline, and each process also encodes the audio around its segment, so that the frames
// on both sides of a join overlap with the same signal.
package segmentaudio

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"weir/proxy/monitor/alert"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/loadcache"
)

const (
	cacheSize   = 32 << 20 // bytes; half an hour of audio
	maxFailures = 100
	maxDuration = 5 * time.Minute
	// maxByteRate bounds the output of ffmpeg, per second of audio.
	maxByteRate = 4 * media.DerivedBitRate / 8
	// startTimeout is how long a process may take, plus a quarter of the duration of its audio.
	startTimeout = 5 * time.Second
)

var errTooLong = errors.New("audio conversion takes segments of at most 5 minutes")

// A Converter converts segments, and caches the results. A nil Converter is turned off.
type Converter struct {
	pool     *ffmpeg.Pool
	log      *zap.Logger
	outputs  *loadcache.Cache[*[]byte]           // by a hash of the input, and the span
	failures simplelru.LRUCache[string, failure] // the latest, by the path of a file or stream
}

type failure struct {
	reason error // one of those in package ffmpeg
	cause  error // of ffmpeg.ErrFailed, for operators
	at     time.Time
}

func (f failure) isHang() bool { return errors.Is(f.cause, context.DeadlineExceeded) }

func (f failure) String() string {
	if errors.Is(f.reason, ffmpeg.ErrFailed) {
		return fmt.Sprintf("%v: %v", f.reason, f.cause)
	}
	return f.reason.Error()
}

// New returns a converter whose processes run in pool.
func New(pool *ffmpeg.Pool, log *zap.Logger) *Converter {
	failures, _ := lru.New[string, failure](maxFailures) // fails only for a size below 1
	return &Converter{pool, log, loadcache.New[*[]byte](cacheSize, log), failures}
}

// IsEnabled reports whether Err may ever return nil.
func (c *Converter) IsEnabled() bool { return c != nil && c.pool.IsEnabled() }

// Err returns why new manifests of a file or stream must omit derived tracks.
func (c *Converter) Err(path string) error {
	switch {
	case c == nil:
		return ffmpeg.ErrOff
	case errors.Is(c.recentFailure(path), ffmpeg.ErrFailed):
		return ffmpeg.ErrFailed
	}
	return c.pool.Err()
}

// Report is like Err, for a viewer that needs a derived track. The result also becomes an alert.
func (c *Converter) Report(path string) error {
	err := c.Err(path)
	if errors.Is(err, ffmpeg.ErrMissing) || errors.Is(err, ffmpeg.ErrLimit) {
		c.failures.Add(path, failure{reason: err, at: time.Now()})
	}
	return err
}

func (c *Converter) recentFailure(path string) error {
	if f, _ := c.failures.Peek(path); time.Since(f.at) < ffmpeg.FailureTTL {
		return f.reason
	}
	return nil
}

// Alerts reports the files and streams whose viewers have recently lacked converted audio.
func (c *Converter) Alerts() (all []alert.Alert) {
	for _, path := range c.failures.Keys() {
		if f, _ := c.failures.Peek(path); time.Since(f.at) < ffmpeg.FailureTTL {
			all = append(all, alert.Alert{
				Kind: alert.ConversionFailed, Subject: "stored audio", Path: path,
				Message: "stored audio is not converted", Error: f.String(),
			})
		}
	}
	return all
}

// Convert returns a segment of the file or stream at path as an MP4 fragment. It is silent where the source has no
// frames. Unless ctx is done, errors are 503 refusals.
func (c *Converter) Convert(ctx context.Context, path string, s *Segment) ([]byte, error) {
	if !c.IsEnabled() {
		return nil, ffmpeg.Refusal(c.Err(path))
	}
	if timeOf(s.Span.Duration) > maxDuration {
		return nil, ffmpeg.Refusal(errTooLong)
	}
	input := s.input()
	if input == nil {
		return s.fragment(nil), nil
	}
	key := fmt.Sprint(sha256.Sum256(input), s.Span)
	output, err := c.outputs.Get(ctx, key, func(ctx context.Context) (*[]byte, int64, error) {
		output, err := c.encode(ctx, path, s, input)
		return &output, int64(cap(output)), err
	})
	if err != nil {
		return nil, err
	}
	return s.fragment(*output), nil
}

func (c *Converter) encode(ctx context.Context, path string, s *Segment, input []byte) ([]byte, error) {
	if f, _ := c.failures.Peek(path); f.isHang() && c.recentFailure(path) != nil { // a crash may concern one segment
		return nil, ffmpeg.Refusal(f.reason)
	}
	program, release, err := c.pool.Reserve(ctx)
	if err != nil {
		return nil, c.fail(ctx, path, err, err)
	}
	defer release()
	d := timeOf(s.Span.Duration)
	bounded, cancel := context.WithTimeout(ctx, startTimeout+d/4)
	defer cancel()
	from, _ := s.Range()
	args := []string{"-max_error_rate", "1"} // damage becomes silence
	args = append(args, encoder.ArgsFrom("mov", from-s.inputStart())...)
	output, err := program.Output(bounded, args, input, int((d+leadIn).Seconds())*maxByteRate)
	if frame, _ := encoder.Cut(output); frame == nil {
		return nil, c.fail(ctx, path, ffmpeg.ErrFailed, cmp.Or(err, errors.New("the output is not AAC")))
	}
	return output, nil
}

// fail records a failure and returns its refusal, unless the viewer has left.
func (c *Converter) fail(ctx context.Context, path string, reason, cause error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if !errors.Is(c.recentFailure(path), reason) {
		c.log.Warn("cannot convert the audio of a segment", zap.String("path", path), zap.Error(cause))
	}
	c.failures.Add(path, failure{reason, cause, time.Now()})
	return ffmpeg.Refusal(reason)
}

package derive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"weir/proxy"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
)

const (
	// preroll is how much audio a new process gets before the first that is needed, so that it joins without a click.
	preroll = 200 * time.Millisecond
	// maxGap is the longest gap in the original that one process bridges. It has to encode as much silence.
	maxGap = 30 * time.Second
	// minRun is how many frames in a row must have a new format. Fewer are taken to have damaged headers.
	minRun = 3
	// restartInterval limits how often a changing format starts a process.
	restartInterval = time.Second
	maxFrameSize    = 8 << 10 // of a derived frame with its header, in bytes
)

// encode settles promises with ffmpeg. Each format of the original gets a new process, because ffmpeg would start its
// count of samples over.
func (c *conversion) encode(ctx context.Context) error {
	run, release, err := c.feed.Converters().Reserve(ctx)
	if err != nil {
		return err
	}
	defer release()
	c.mu.Lock()
	p := process{conversion: c, position: c.timeOf(c.settled) - preroll}
	c.mu.Unlock()
	for frames := p.await(ctx); frames != nil; frames = p.await(ctx) {
		started := time.Now()
		p = process{conversion: c, position: frames[0].start, format: frames[0].format}
		p.index = c.indexAt(p.position) - 1
		p.zero = c.timeOf(p.index) + media.Time(int64(c.encoder.Delay), media.DerivedSampleRate)
		if err := run(ctx, ffmpeg.Job{Args: c.encoder.Args("matroska"), Input: p.writeInput, Output: &p}); err != nil {
			return fmt.Errorf("ffmpeg with the encoder %s: %w", c.encoder.Name, err)
		}
		if !p.isComplete {
			return errors.New("ffmpeg has exited before the end of its input")
		}
		proxy.Sleep(ctx, restartInterval-time.Since(started))
	}
	return ctx.Err()
}

// A process is the input and the output of one run of ffmpeg.
type process struct {
	conversion *conversion

	format     inputFormat
	zero       time.Duration // the PTS of the input's time 0
	position   time.Duration // the end of the input so far
	isComplete bool          // the next frame needs another process

	index   int64  // of the next frame of the output
	partial []byte // of that frame
}

// await returns the next original frames of one format, or nil when ctx is done.
func (p *process) await(ctx context.Context) []originalFrame {
	c := p.conversion
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; ctx.Err() == nil; c.wait(ctx, &c.input) {
		if frames := nextRun(c.framesAfter(p.position), p.format); len(frames) > 0 {
			return frames
		}
	}
	return nil
}

// nextRun returns the first consecutive frames that have the current format, or enough of another one.
func nextRun(frames []originalFrame, current inputFormat) []originalFrame {
	for len(frames) > 0 {
		n := 1
		for n < len(frames) && frames[n].format == frames[0].format {
			n++
		}
		if frames[0].format == current || n >= minRun {
			return frames[:n]
		}
		frames = frames[n:]
	}
	return nil
}

func (p *process) writeInput(ctx context.Context, w io.Writer) {
	for b := p.format.header(); !p.isComplete && ctx.Err() == nil; b = b[:0] {
		for _, f := range p.await(ctx) {
			p.isComplete = f.format != p.format || f.start-p.position > maxGap
			if p.isComplete {
				break
			}
			b, p.position = appendFrame(b, f.data, f.start-p.zero), f.end
		}
		if _, err := w.Write(b); err != nil {
			return
		}
	}
}

// Write takes the output.
func (p *process) Write(b []byte) (int, error) {
	cut := p.conversion.encoder.Cut
	frame, rest := cut(append(p.partial, b...))
	for ; frame != nil; frame, rest = cut(rest) {
		p.conversion.deliver(p.index, frame)
		p.index++
	}
	if len(rest) > maxFrameSize {
		return 0, errors.New("the output of ffmpeg has no frames")
	}
	p.partial = rest
	return len(b), nil
}

// Package ffmpeg runs ffmpeg for snapshots and for the conversion of audio. Weir itself has no decoders or encoders.
//
// The input comes from outside, and decoders have bugs. A process therefore gets an empty environment, a limit on
// allocation size, and pipes as its only protocol. Its arguments must contain no text from a user or a source.
package ffmpeg

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// restrictions precede the arguments of every job.
var restrictions = strings.Fields("-v error -nostdin -max_alloc 268435456 -protocol_whitelist pipe -threads 1")

// maxStderr is how many bytes of ffmpeg's messages an error has.
const maxStderr = 1000

// A Job is one run of ffmpeg.
type Job struct {
	Args []string // from the options of the input pipe:0 to the output pipe:1
	// Input writes the standard input. It must return after a failed write, and when ctx is done.
	Input  func(ctx context.Context, w io.Writer)
	Output io.Writer
}

// A Program runs a job, and returns when its process and its Input have ended. It kills the process when ctx is done.
type Program func(ctx context.Context, j Job) error

// Find returns the program with the given name or path, or nil if there is none.
func Find(name string) Program {
	path, err := exec.LookPath(name)
	if err != nil {
		return nil
	}
	return func(ctx context.Context, j Job) error { return run(ctx, path, j) }
}

func run(ctx context.Context, path string, j Job) error {
	var input sync.WaitGroup
	defer input.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, slices.Concat(restrictions, j.Args)...)
	stderr := &limitedBuffer{max: maxStderr}
	cmd.Stdout, cmd.Stderr, cmd.Env, cmd.WaitDelay = j.Output, stderr, []string{}, time.Second
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	input.Go(func() {
		defer stdin.Close()
		j.Input(ctx, stdin)
	})
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	tieToThread(cmd)
	err = cmd.Run()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil && len(stderr.b) > 0:
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(stderr.b))
	}
	return err
}

// Output runs the program on a whole input, and returns its output, which must have less than limit bytes.
func (p Program) Output(ctx context.Context, args []string, input []byte, limit int) ([]byte, error) {
	out := &limitedBuffer{max: limit}
	write := func(_ context.Context, w io.Writer) { w.Write(input) } //nolint:errcheck // the exit status says more
	switch err := p(ctx, Job{args, write, out}); {
	case err != nil:
		return nil, err
	case len(out.b) == 0:
		return nil, errors.New("the output has 0 bytes")
	case len(out.b) == limit:
		return nil, fmt.Errorf("the output exceeds %d bytes", limit)
	}
	return out.b, nil
}

// A limitedBuffer keeps the first max bytes written to it and discards the rest.
type limitedBuffer struct {
	b   []byte
	max int
}

func (w *limitedBuffer) Write(b []byte) (int, error) {
	w.b = append(w.b, b[:min(len(b), w.max-len(w.b))]...)
	return len(b), nil
}

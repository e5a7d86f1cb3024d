// Package ffmpeg runs ffmpeg for snapshots and for the conversion of audio. Weir itself has no decoders or encoders.
//
// The input comes from outside, and decoders have bugs. A process therefore gets a limit on allocation size, pipes as
// its only protocol, and of the environment only loaderVariables. Its arguments must contain no text from a user or a
// source.
package ffmpeg

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// restrictions precede the arguments of every job.
var restrictions = strings.Fields("-v error -nostdin -max_alloc 268435456 -protocol_whitelist pipe -threads 1")

// loaderVariables are those with which a program finds its libraries, and a wrapper script its program.
var loaderVariables = strings.Fields("PATH LD_LIBRARY_PATH LD_PRELOAD DYLD_LIBRARY_PATH DYLD_FALLBACK_LIBRARY_PATH")

// maxStderr is how many bytes of ffmpeg's messages an error has.
const maxStderr = 1000

var errNoOutput = errors.New("the output has 0 bytes")

// A Job is one run of ffmpeg.
type Job struct {
	Args []string // from the options of the input pipe:0 to the output pipe:1
	// Input writes the standard input. It must return after a failed write, and when ctx is done.
	Input  func(ctx context.Context, w io.Writer)
	Output io.Writer
}

// A Program runs a job, and returns when its process and its Input have ended. It kills the process when ctx is done.
// An error includes the messages of the process, so it is not for viewers.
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
	firstByte, stderr := &limitedBuffer{max: 1}, &limitedBuffer{max: maxStderr}
	cmd.Stdout, cmd.Stderr = io.MultiWriter(j.Output, firstByte), stderr
	cmd.Env, cmd.WaitDelay = environment(), time.Second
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
	err = cmp.Or(context.Cause(ctx), err)
	hasFailed := err != nil || len(firstByte.b) == 0 // ffmpeg may exit with status 0 after it has decoded nothing
	if hasFailed && len(stderr.b) > 0 {
		return fmt.Errorf("%w: %s", cmp.Or(err, errNoOutput), bytes.TrimSpace(stderr.b))
	}
	return err
}

// environment returns the loaderVariables that are set. It is never nil, which would pass on all variables.
func environment() []string {
	env := []string{}
	for _, name := range loaderVariables {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// Output runs the program on a whole input, and returns its output, which must have less than limit bytes.
func (p Program) Output(ctx context.Context, args []string, input []byte, limit int) ([]byte, error) {
	out := &limitedBuffer{max: limit}
	write := func(_ context.Context, w io.Writer) { w.Write(input) } //nolint:errcheck // the exit status says more
	switch err := p(ctx, Job{args, write, out}); {
	case err != nil:
		return nil, err
	case len(out.b) == 0:
		return nil, errNoOutput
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

// Package still converts keyframes to JPEG by running ffmpeg, if it is installed. Weir itself decodes no video.
//
// The input comes from cameras, and decoders have bugs. The process therefore gets five seconds, a limit on allocation
// size and an empty environment, and ffmpeg's network and file protocols are disabled.
package still

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"time"
)

// ErrNoDecoder is returned by JPEG when the decoder program was not found.
var ErrNoDecoder = errors.New("no decoder program found")

const (
	maxMemory = 256 << 20 // bytes per allocation
	maxPixels = 64 << 20  // more than 8K needs
	maxJPEG   = 16 << 20  // bytes
)

// A Decoder converts keyframes to JPEG. It is safe for concurrent use.
type Decoder struct {
	Patience time.Duration // timeout for one conversion; New sets 5 s

	program string // "" if there is none
	slots   chan struct{}
}

// New returns a decoder that runs program, which must accept ffmpeg's arguments. If program is empty or not found, JPEG
// always fails.
func New(program string) *Decoder {
	found, err := exec.LookPath(program)
	if err != nil {
		found = ""
	}
	return &Decoder{5 * time.Second, found, make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// JPEG decodes the first frame of an MP4 file. It first waits for a free slot, so that decoder processes use at most
// half of the cores.
func (d *Decoder) JPEG(ctx context.Context, mp4 []byte) ([]byte, error) {
	if d.program == "" {
		return nil, ErrNoDecoder
	}
	select {
	case d.slots <- struct{}{}:
		defer func() { <-d.slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, d.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, d.program, "-v", "error", "-nostdin", "-max_alloc", fmt.Sprint(maxMemory),
		"-protocol_whitelist", "pipe", "-threads", "1", "-max_pixels", fmt.Sprint(maxPixels), "-f",
		"mov", "-i", "pipe:0",
		"-an", "-frames:v", "1", "-threads", "1", "-c:v", "mjpeg", "-q:v", "4", "-f", "image2pipe", "pipe:1")
	jpeg, stderr := &limitedBuffer{max: maxJPEG}, &limitedBuffer{max: 1000}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(mp4), jpeg, stderr
	cmd.Env, cmd.WaitDelay = []string{}, time.Second
	err := cmd.Run()
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		return nil, fmt.Errorf("decode a keyframe: %w: %s", err, strings.TrimSpace(string(stderr.b)))
	case len(jpeg.b) == 0 || len(jpeg.b) == maxJPEG:
		return nil, fmt.Errorf("decode a keyframe: invalid JPEG size of %d bytes", len(jpeg.b))
	}
	return jpeg.b, nil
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

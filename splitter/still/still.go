// Package still makes JPEGs of key frames. Weir decodes nothing itself: a program does, if one is at hand.
//
// The pictures come from cameras, and decoders have bugs. So the program gets five seconds, memory for one picture, and neither
// the network, nor files, nor the environment of Weir.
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

// ErrNone says that there is no program.
var ErrNoDecoder = errors.New("no decoder is at hand")

const (
	maxMemory = 256 << 20 // bytes in one piece
	maxPixels = 64 << 20  // more than 8K has
	maxJPEG   = 16 << 20  // bytes
)

// A Decoder makes JPEGs. Any goroutine may use it.
type Decoder struct {
	Patience time.Duration // for a picture; 5 s of New

	program string // "" for none
	slots   chan struct{}
}

// New looks for a program that takes the arguments of ffmpeg; "" is none.
func New(program string) *Decoder {
	found, err := exec.LookPath(program)
	if err != nil {
		found = ""
	}
	return &Decoder{5 * time.Second, found, make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// JPEG decodes the first picture of an MP4, when it is its turn: the program never has more than half of the cores.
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
		"-protocol_whitelist", "pipe", "-threads", "1", "-max_pixels", fmt.Sprint(maxPixels), "-f", "mov", "-i", "pipe:0",
		"-an", "-frames:v", "1", "-threads", "1", "-c:v", "mjpeg", "-q:v", "4", "-f", "image2pipe", "pipe:1")
	jpeg, stderr := &limitedBuffer{max: maxJPEG}, &limitedBuffer{max: 1000}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(mp4), jpeg, stderr
	cmd.Env, cmd.WaitDelay = []string{}, time.Second
	err := cmd.Run()
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		return nil, fmt.Errorf("decode a key frame: %w: %s", err, strings.TrimSpace(string(stderr.b)))
	case len(jpeg.b) == 0 || len(jpeg.b) == maxJPEG:
		return nil, fmt.Errorf("decode a key frame: %d bytes of JPEG", len(jpeg.b))
	}
	return jpeg.b, nil
}

// A bounded keeps what is written to it until it is full.
type limitedBuffer struct {
	b   []byte
	max int
}

func (w *limitedBuffer) Write(b []byte) (int, error) {
	w.b = append(w.b, b[:min(len(b), w.max-len(w.b))]...)
	return len(b), nil
}

package ffmpeg

// This file converts keyframes to JPEG by running ffmpeg, if it is installed. Weir itself decodes no video.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"
)

// ErrNoDecoder is returned by JPEG when the decoder program was not found.
var ErrNoDecoder = errors.New("no decoder program found")

const maxJPEG = 16 << 20 // bytes

// args allow more pixels than 8K needs.
var args = strings.Fields(
	"-max_pixels 67108864 -f mov -i pipe:0 -an -frames:v 1 -threads 1 -c:v mjpeg -q:v 4 -f image2pipe pipe:1")

// A Decoder converts keyframes to JPEG. It is safe for concurrent use.
type Decoder struct {
	Patience time.Duration // timeout for one conversion; NewDecoder sets 5 s

	program *Program // points to nil if there is none; a func would make the type incomparable
	slots   chan struct{}
}

// NewDecoder returns a decoder that runs program, which must accept ffmpeg's arguments. If program is empty or not
// found, JPEG always fails.
func NewDecoder(program string) *Decoder {
	return &Decoder{5 * time.Second, new(Find(program)), make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// JPEG decodes the first frame of an MP4 file. It first waits for a free slot, so that decoder processes use at most
// half of the cores.
func (d *Decoder) JPEG(ctx context.Context, mp4 []byte) ([]byte, error) {
	if *d.program == nil {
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
	jpeg, err := d.program.Output(ctx, args, mp4, maxJPEG)
	if err == nil {
		return jpeg, nil
	}
	if filter := colorResetFilter(mp4); filter != "" {
		if jpeg, err := d.program.Output(ctx, append([]string{"-bsf:v", filter}, args...), mp4, maxJPEG); err == nil {
			return jpeg, nil
		}
	}
	return nil, fmt.Errorf("decode a keyframe: %w", err)
}

// colorResetFilter returns the bitstream filter that marks the colors of an MP4 file as unspecified, or "". From 7.1
// on, ffmpeg refuses to convert reserved or rare values, which some cameras send. Before 7.0, it has no input filters.
func colorResetFilter(mp4 []byte) string {
	const unspecified = "colour_primaries=2:transfer_characteristics=2:matrix_coefficients=2"
	header, _, _ := bytes.Cut(mp4, []byte("mdat"))
	switch {
	case bytes.Contains(header, []byte("avcC")):
		return "h264_metadata=" + unspecified
	case bytes.Contains(header, []byte("hvcC")):
		return "hevc_metadata=" + unspecified
	}
	return ""
}

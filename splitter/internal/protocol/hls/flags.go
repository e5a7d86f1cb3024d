package hls

import (
	"errors"
	"flag"
	"fmt"
	"time"

	"weir/proxy"
)

// Flags are the values of the -splitter.hls-* flags.
type Flags struct {
	Part   time.Duration // target duration of a part; 0 for the default
	Window time.Duration // length of the playlists
	Memory proxy.Bytes   // of one stream's segments; 0 for the default
}

// Declare declares the flags.
func (f *Flags) Declare(fs *flag.FlagSet) {
	fs.DurationVar(&f.Part, "splitter.hls-part", 300*time.Millisecond,
		"duration of a low-latency HLS part, from 100ms to 2s. It should be at least three round-trip times to the "+
			"viewers")
	fs.DurationVar(&f.Window, "splitter.hls-window", 14*time.Second,
		"duration of a live HLS playlist, which has at least seven segments")
	fs.Var(&f.Memory, "splitter.hls-memory",
		"memory limit in `bytes` for the live HLS and DASH segments of one stream, at least 16MiB; at the limit, "+
			"playlists get shorter. 0 means 256MiB, or 2MiB per second of -splitter.hls-window if that is more")
}

// Validate returns all invalid values in one error.
func (f *Flags) Validate() error {
	var errs []error
	if f.Part != 0 && (f.Part < 100*time.Millisecond || f.Part > 2*time.Second) {
		errs = append(errs, fmt.Errorf("-splitter.hls-part %v: must be 100ms to 2s", f.Part))
	}
	if f.Window < 0 || f.Window > 12*time.Hour {
		errs = append(errs, fmt.Errorf("-splitter.hls-window %v: must be 0 to 12h", f.Window))
	}
	if f.Memory != 0 && f.Memory < 16<<20 {
		errs = append(errs, fmt.Errorf("-splitter.hls-memory %v: must be 0, or 16MiB or more", f.Memory))
	}
	return errors.Join(errs...)
}

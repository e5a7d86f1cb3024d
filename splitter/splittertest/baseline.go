package splittertest

import (
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/frames"
)

// These let the benchmarks in cmd/weir build the servers that they compare Weir with.
type (
	Muxer       = hls.Muxer
	Options     = hls.Options
	Fragment    = mp4.Fragment
	InitSegment = mp4.InitSegment
	Packetizer  = frames.Packetizer
)

// LowLatencyPlaylist is [hls.LowLatencyPlaylist].
const LowLatencyPlaylist = hls.LowLatencyPlaylist

// NewMuxer calls [hls.New].
func NewMuxer(o Options) *Muxer { return hls.New(o) }

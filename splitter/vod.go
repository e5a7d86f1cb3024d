package splitter

import (
	"flag"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/vod"
)

// VODOptions configures the VOD library.
type VODOptions = vod.Options

// VODLibrary is a [proxy.Upstream] that serves stored files as HLS, DASH and RTSP.
type VODLibrary = vod.Library

// VODFlags declares the VOD flags on fs.
func VODFlags(fs *flag.FlagSet) *VODOptions { return vod.Flags(fs) }

// NewVOD returns a library that passes all requests for other paths to next. Call its ReadThrough method before the
// first request.
func NewVOD(o VODOptions, next proxy.Upstream, log *zap.Logger) (*VODLibrary, error) {
	return vod.New(o, next, log)
}

// VODChannelCount returns the number of near-VOD channels for an asset of the given duration, if the channels are
// about interval apart.
func VODChannelCount(duration, interval time.Duration) int {
	return vod.ChannelCount(duration, interval)
}

// Package title forwards to splitter/internal/vod.
//
// Deprecated: Use [weir/splitter.NewVOD] and [weir/splitter.VODFlags].
package title

import (
	"flag"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/vod"
)

// Aliases of the types that moved.
type (
	Titles  = vod.Library
	Show    = vod.Presentation
	Channel = vod.Channel
	Options = vod.Options
	Window  = vod.RecordingBufferLimits
)

// Constants that moved.
const (
	Origin = vod.ChannelOrigin
)

// New calls [vod.New].
func New(o Options, behind proxy.Upstream, log *zap.Logger) (*Titles, error) {
	return vod.New(o, behind, log)
}

// Flags calls [vod.Flags].
func Flags(fs *flag.FlagSet) *Options {
	return vod.Flags(fs)
}

// Channels calls [vod.ChannelCount].
func Channels(lasts, every time.Duration) int {
	return vod.ChannelCount(lasts, every)
}

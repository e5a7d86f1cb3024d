package vod

import (
	"context"
	"time"
)

// Has is the former name of HasHTTPPath.
//
// Deprecated: Use [Library.HasHTTPPath].
func (l *Library) Has(path string) bool { return l.HasHTTPPath(path) }

// Shows is the former name of HasRTSPPath.
//
// Deprecated: Use [Library.HasRTSPPath].
func (l *Library) Shows(path string) bool { return l.HasRTSPPath(path) }

// Show is the former name of OpenPresentation.
//
// Deprecated: Use [Library.OpenPresentation].
func (l *Library) Show(ctx context.Context, path string) (*Presentation, error) {
	return l.OpenPresentation(ctx, path)
}

// Held is the former name of PlayoutBytes.
//
// Deprecated: Use [Library.PlayoutBytes].
func (l *Library) Held() int64 { return l.PlayoutBytes() }

// Opens is the former name of ChannelStartTimeout.
//
// Deprecated: Use [Presentation.ChannelStartTimeout].
func (p *Presentation) Opens() time.Duration { return p.ChannelStartTimeout() }

// Place is the former name of Offset.
//
// Deprecated: Use [Channel.Offset].
func (c Channel) Place(at time.Time) time.Duration { return c.Offset(at) }

// Package viewer forwards to package rtspclient.
//
// Deprecated: Use [weir/proxy/rtspclient].
package viewer

import (
	"context"

	"weir/proxy/rtspclient"
)

// Deprecated: Use [rtspclient.Options].
type Options = rtspclient.Options

// Deprecated: Use [rtspclient.Stats].
type Stats = rtspclient.Stats

// Deprecated: Use [rtspclient.StatusError].
type StatusError = rtspclient.StatusError

// Deprecated: Use [rtspclient.Track].
type Track = rtspclient.Track

// Deprecated: Use [rtspclient.Client].
type Viewer = rtspclient.Client

// Deprecated: Use [rtspclient.ErrBadResponse].
var ErrAnswer = rtspclient.ErrBadResponse

// Deprecated: Use [rtspclient.ErrBye].
var ErrBye = rtspclient.ErrBye

// Deprecated: Use [rtspclient.Open].
func Open(ctx context.Context, o Options) (*Viewer, error) { return rtspclient.Open(ctx, o) }

// Deprecated: Use [rtspclient.Describe].
func Describe(ctx context.Context, o Options) (*Viewer, error) { return rtspclient.Describe(ctx, o) }

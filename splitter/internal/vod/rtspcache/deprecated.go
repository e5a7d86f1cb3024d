package rtspcache

import (
	"weir/splitter/internal/vod/playout"
)

// Enter is the former name of NewReader.
//
// Deprecated: Use [Recording.NewReader].
func (r *Recording) Enter() *Reader { return r.NewReader() }

// Weight is the former name of MemorySize.
//
// Deprecated: Use [Recording.MemorySize].
func (r *Recording) Weight() int64 { return r.MemorySize() }

// Reel is the former name of Program.
//
// Deprecated: Use [Reader.Program].
func (r *Reader) Reel(canStall bool) *playout.RTPAsset { return r.Program(canStall) }

// Prepare is the former name of Prefetch.
//
// Deprecated: Use [Reader.Prefetch].
func (r *Reader) Prepare() { r.Prefetch() }

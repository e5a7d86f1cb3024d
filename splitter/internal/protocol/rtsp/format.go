package rtsp

import (
	"slices"

	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/diagnose"
)

// Format says which tracks RTSP viewers get: those that the feed began with, except for sparse ones.
var Format = diagnose.Format{
	Name: "RTSP", PassesTS: true,
	Carried: func(f *live.Feed, tracks []media.Track) []media.Track {
		return slices.DeleteFunc(slices.Clone(tracks), func(t media.Track) bool { return t.ID >= len(f.SDP.Media) })
	},
}

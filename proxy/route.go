package proxy

import "context"

// A Resolver maps the splitter's URLs to its streams, such as /cam/live.mp4 and /cam.ts to the stream at the path
// /cam. Admission control resolves each HTTP request once, in Check, and stores the result in Viewer.Route, so that
// the stream that is authorized and counted is the stream that is served. An RTSP request needs no resolving: its
// stream is Viewer.Path.
//
// Its mode must honor Viewer.StreamOnly and Viewer.StreamCheck. It counts at any place in -mode, and returns a
// RouteFile for the paths that are not its own.
type Resolver interface {
	// Resolve returns the route of an HTTP request. path is the result of CleanHTTPPath. Resolve does no I/O.
	Resolve(method, path string) Route
	LadderResolver
}

// A LadderResolver knows the ladders, each of which forms one stream with its members.
type LadderResolver interface {
	// ResolveLadder returns nil unless the stream at path is a ladder or a member. It does no I/O.
	ResolveLadder(path string) *LadderGroup
}

// A LadderGroup holds the paths that belong to the same stream as a given one.
type LadderGroup struct {
	Ladders []string // the path itself, or else the ladders that have it as a member; never empty
	Members []string // of the first ladder, the best first
}

// A Route identifies the stream that an HTTP request reads, and the form in which it is delivered.
type Route struct {
	Kind   RouteKind
	Stream string // canonical path of the stream; empty for RouteFile and RouteChannelList
	Query  string // selects one of several streams at that path; set by the handler when it serves the stream
	Suffix string // names the output: "/" for the player page, "/live.mp4", ".ts", "/index.m3u8" and so on
	Alias  string // replaces a publisher's path in logs if that may be a secret key; set for all protocols

	// Exists reports that the stream is known to exist. Otherwise the request may just as well be for a file: most
	// URLs that end in .ts are segments at an HTTP origin.
	Exists bool
}

// A RouteKind classifies a Route. The zero value means that the request has not been resolved.
type RouteKind uint8

// The kinds of routes.
const (
	RouteFile        RouteKind = iota + 1 // names no stream; only a file at an origin can match
	RoutePage                             // the player page of a live stream
	RouteSegmented                        // an HLS or DASH playlist or segment of a live stream
	RouteContinuous                       // one response that lasts until the client disconnects
	RoutePreview                          // a snapshot, the now-playing title or a station's status
	RouteSDP                              // the SDP file of a multicast push
	RouteVOD                              // the page, a playlist or a segment of a VOD asset
	RouteFolderList                       // the index or a VOD folder's top listing, which any valid credentials may see
	RouteChannelList                      // the M3U list of streams, which any valid credentials may see
	RouteWebRTC                           // an endpoint that creates WebRTC sessions for viewers
	RoutePublish                          // an endpoint or a page for publishers, which needs their permission
	RouteSession                          // a WebRTC session, whose secret URL needs no other credentials
	RouteClip                             // a download of a part of a live stream's past
)

// IsPage reports whether the route is the player page of a live stream or a VOD asset.
func (r *Route) IsPage() bool { return r.Suffix == "/" }

// A StreamChecker checks whether a viewer may read a stream. It is needed when Admitter.Check has authorized the
// request only for a file at the same URL.
type StreamChecker interface {
	// CheckStream returns a *Refusal unless v may read v.Route.Stream. It may block, and may update v as Check does.
	CheckStream(ctx context.Context, v *Viewer) error
	// FileRefusal returns the response to a StreamOnly viewer if the stream does not exist, such as a challenge. It
	// returns nil if admission control has prepared none.
	FileRefusal() error
}

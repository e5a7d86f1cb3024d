package live

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/sdp"
	"weir/proxy/monitor/stream"
)

// Status is the splitter's part of the status JSON.
type Status struct {
	Viewers   int          `json:"viewers"`
	SentBytes uint64       `json:"sent_bytes"`
	Feeds     []FeedStatus `json:"feeds"`
	Pushes    []PushStatus `json:"pushes,omitempty"` // in the order of -push

	VODWarnings []VODWarning `json:"vod_warnings,omitempty"` // oldest first
}

// A VODWarning names video or audio of a VOD asset that viewers do not get.
type VODWarning struct {
	Path    string `json:"path"`
	Warning string `json:"warning"`
}

// FeedStatus describes a live stream, or a VOD asset that is played over RTSP.
type FeedStatus struct {
	Path     string                `json:"path"`
	Query    string                `json:"query,omitempty"` // without values that may be secret
	State    string                `json:"state"`           // opening, up, away or ended
	SinceS   float64               `json:"since_s"`
	Origin   string                `json:"origin,omitempty"`
	Pulls    int                   `json:"pulls"` // pulls that started to play, including reconnects
	Tracks   string                `json:"tracks"`
	Title    string                `json:"title,omitempty"` // the now-playing title
	InBytes  uint64                `json:"in_bytes"`
	InLost   uint64                `json:"in_lost,omitempty"` // packets lost upstream
	Watching int                   `json:"watching"`
	Group    *MulticastGroupStatus `json:"multicast,omitempty"` // nil without multicast viewers
	Viewers  []ViewerStatus        `json:"viewers"`             // see TopViewers

	Stream stream.Status `json:"stream,omitzero"` // zero for a VOD asset

	Problem  string   `json:"problem,omitempty"`  // why HTTP outputs cannot use the media that arrives
	Warnings []string `json:"warnings,omitempty"` // tracks that outputs leave out

	// These fields are set only in a cluster, for a stream that is packaged. They name edges as proxy.Holder does.
	Packager string   `json:"packager,omitempty"` // the edge that packages the stream's HLS and DASH
	Spares   []string `json:"spares,omitempty"`   // edges that can continue at once if the packager fails

	// These fields are set only for VOD assets and their channels.
	PositionS *float64 `json:"position_s,omitempty"` // a channel's position in its current asset
	Saved     int      `json:"saved,omitempty"`      // upstream sessions saved by sharing
}

// ViewerStatus describes one viewer.
type ViewerStatus struct {
	Address   string  `json:"address"`
	Transport string  `json:"transport"` // tcp, udp, multicast or http
	State     string  `json:"state"`     // ready, playing or paused
	SinceS    float64 `json:"since_s"`
	SentBytes uint64  `json:"sent_bytes"`
	Jumps     uint64  `json:"jumps"`
	UserAgent string  `json:"user_agent,omitempty"`

	PositionS *float64         `json:"position_s,omitempty"` // in a VOD asset that is played on demand
	Reception *ReceptionStatus `json:"reception,omitempty"`  // nil before the first receiver report
}

// ReceptionStatus summarizes a viewer's RTCP receiver reports (RFC 3550 §6.4.1).
type ReceptionStatus struct {
	AgeS       float64 `json:"age_s"`          // of the newest report
	LossRatio  float64 `json:"loss_ratio"`     // of the worst track, since its previous report
	Lost       int64   `json:"lost"`           // packets, on all tracks
	JitterS    float64 `json:"jitter_s"`       // of the worst track
	RoundTripS float64 `json:"rtt_s,omitzero"` // 0 if unknown
}

// MulticastGroupStatus describes the multicast group of a feed.
type MulticastGroupStatus struct {
	Address  string `json:"address"` // with the port of the first track
	TTL      int    `json:"ttl"`
	Viewers  int    `json:"viewers"`  // viewers with an RTSP session
	Reported int    `json:"reported"` // hosts that sent a receiver report in the last 30 s
}

// PushStatus describes one push target.
type PushStatus struct {
	Path      string `json:"path"`
	To        string `json:"to"`    // the URL that players open
	State     string `json:"state"` // waits or sends
	SentBytes uint64 `json:"sent_bytes"`
	Receivers *int   `json:"receivers"` // always null, since receivers of a push are unknown
}

// A StatusProvider adds streams or pushes to the status.
type StatusProvider interface{ AddStatus(*Status) }

// A FeedStatusProvider is an Output that adds to the status of its feed.
type FeedStatusProvider interface{ AddFeedStatus(*FeedStatus) }

// AddStatusProvider registers p. It must be called before Run.
func (r *Registry) AddStatusProvider(p StatusProvider) { r.providers = append(r.providers, p) }

// Status returns a snapshot of all feeds and of what the providers add.
func (r *Registry) Status() Status {
	st := Status{Feeds: []FeedStatus{}}
	st.SentBytes, _ = r.paths.totals()
	for _, f := range r.Streams() {
		st.Feeds = append(st.Feeds, f.Status())
	}
	for _, p := range r.providers {
		p.AddStatus(&st)
	}
	for _, f := range st.Feeds {
		st.Viewers += f.Watching
	}
	slices.SortFunc(st.Feeds, func(a, b FeedStatus) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Query, b.Query))
	})
	return st
}

// A playoutUpstream is the Upstream of a channel that is played out from VOD assets.
type playoutUpstream interface {
	// Offset returns the position in the current asset, or 0 before the channel has started.
	Offset(now time.Time) time.Duration
}

// Status returns a snapshot of the feed.
func (f *Feed) Status() FeedStatus {
	f.mu.Lock()
	st := FeedStatus{
		Path: f.Path, Query: f.RedactedQuery(), State: string(f.state), SinceS: Seconds(time.Since(f.since)),
		Origin: f.origin.Name, Pulls: f.pulls, Viewers: []ViewerStatus{},
	}
	f.mu.Unlock()
	st.Stream = f.Progress.Status()
	for _, v := range f.Viewers() {
		st.Viewers = append(st.Viewers, v.Status())
	}
	st.Watching, st.Viewers = len(st.Viewers), TopViewers(st.Viewers)
	if channel, ok := f.Upstream.(playoutUpstream); ok {
		position := Seconds(channel.Offset(time.Now()))
		st.PositionS, st.Saved = &position, max(0, st.Watching-1)
	}
	if !f.IsOpen() {
		return st
	}
	st.Tracks, st.Title = TrackList(f.SDP.Media), f.Flow.Title()
	st.InBytes, st.InLost = f.Flow.BytesReceived(), f.LostPackets()
	st.Problem, st.Warnings = f.problems()
	f.addOutputStatus(&st)
	return st
}

func (f *Feed) addOutputStatus(st *FeedStatus) {
	st.Spares = f.Spares()
	if h, ok := f.PreferredHolder(); ok && len(st.Spares) > 0 { // this edge may have no HLS output
		st.Packager = h.Edge
	}
	for _, out := range f.allOutputs() {
		if p, ok := out.(FeedStatusProvider); ok {
			p.AddFeedStatus(st)
		}
	}
}

// packaging returns the packager and the spares that the outputs of an open feed report.
func (f *Feed) packaging() stream.Packaging {
	var st FeedStatus
	f.addOutputStatus(&st)
	p := stream.Packaging{Packager: nodeName(st.Packager)}
	for _, edge := range st.Spares {
		p.Spares = append(p.Spares, nodeName(edge))
	}
	slices.Sort(p.Spares)
	return p
}

// nodeName converts an edge's name in proxy.Holder to its -cluster.name.
func nodeName(edge string) string { return strings.TrimPrefix(edge, "edge ") }

// MaxListedViewers is the most viewers that a FeedStatus lists.
const MaxListedViewers = 100

// TopViewers sorts viewers by packet loss, then by jumps, then newest first, and returns at most MaxListedViewers.
func TopViewers(viewers []ViewerStatus) []ViewerStatus {
	loss := func(v ViewerStatus) float64 {
		if v.Reception == nil {
			return 0
		}
		return v.Reception.LossRatio
	}
	slices.SortFunc(viewers, func(a, b ViewerStatus) int {
		return cmp.Or(cmp.Compare(loss(b), loss(a)), cmp.Compare(b.Jumps, a.Jumps), cmp.Compare(a.SinceS, b.SinceS))
	})
	return viewers[:min(len(viewers), MaxListedViewers)]
}

// TrackList formats the encodings of tracks for FeedStatus.Tracks.
func TrackList(media []sdp.Media) string {
	var all []string
	for _, m := range media {
		all = append(all, m.Encoding)
	}
	return strings.Join(all, ", ")
}

// Seconds converts a duration for the status, with a resolution of 1 ms.
func Seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

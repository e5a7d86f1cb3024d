package api

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/format/problem"
	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/httprule"
)

// A StreamKind says where a stream comes from.
type StreamKind string

// The kinds of streams.
const (
	KindSource  StreamKind = "source"  // a configured source
	KindChannel StreamKind = "channel" // a linear channel
	KindLadder  StreamKind = "ladder"  // of -abr
	KindCached  StreamKind = "cached"  // of an HTTP origin, while it has viewers
	KindRelayed StreamKind = "relayed" // by pass-through, likewise
	KindDynamic StreamKind = "dynamic" // any other path; it is listed while it is pulled
)

// A Stream is a live stream with its state and figures.
type Stream struct {
	stream.Key
	Kind StreamKind `json:"kind"`
	source.Metadata
	stream.Status
	stream.Stats
	Renditions []stream.Rendition `json:"renditions,omitempty"`
	Timeshift  *stream.Timeshift  `json:"timeshift,omitempty"`
	URLs       map[string]string  `json:"urls"` // for playback, without credentials

	// These describe a cached or relayed stream, and its current viewers.
	CacheHitRatio   *float64 `json:"cache_hit_ratio,omitempty"`
	SparedBytes     int64    `json:"spared_bytes,omitempty"`
	DeclaredBitrate int64    `json:"declared_bits_per_second,omitempty"`
	Preview         string   `json:"preview,omitempty"` // the path of its playlist or file
}

// A streamCatalog is a snapshot of the streams. It holds no more than a name for each idle one.
type streamCatalog struct {
	*Server
	names   []string // as in stream.Key.String, sorted
	ladders []string // sorted
	running map[string]stream.ActiveStream
	active  map[string]stream.Status
	proxied map[string]proxiedStream // these are also in running
	disk    func() stream.TimeshiftDisk
}

func (s *Server) newCatalog() streamCatalog {
	c := streamCatalog{Server: s, running: map[string]stream.ActiveStream{}, active: s.states.Active()}
	if s.cfg.Splitter != nil {
		c.disk = sync.OnceValue(s.cfg.Splitter.TimeshiftDisk)
		c.ladders = s.cfg.Splitter.Ladders()
	}
	others := slices.Concat(s.channels, c.ladders)
	for _, r := range s.running() {
		c.running[r.String()] = r
		others = append(others, r.String())
	}
	c.proxied = s.proxiedStreams()
	for path, p := range c.proxied {
		if _, isSplit := c.running[path]; isSplit {
			delete(c.proxied, path)
			continue
		}
		c.running[path] = stream.ActiveStream{Key: stream.Key{Path: path}, Status: p.status(), Stats: p.stats}
		others = append(others, path)
	}
	for path, status := range s.failingStreams(c.proxied) {
		switch r, isRunning := c.running[path]; {
		case c.state(path) == stream.Failed:
		case isRunning:
			r.Status = status
			c.running[path] = r
		default:
			c.active[path] = status
		}
	}
	for _, path := range c.ladders { // one without viewers has no feed, but is live if a member is
		_, members := s.ladderOf(path)
		if i := slices.IndexFunc(members, func(m string) bool { return c.state(m) == stream.Live }); i >= 0 {
			c.active[path] = stream.Status{State: stream.Live, Since: c.status(members[i]).Since}
		}
	}
	slices.Sort(others)
	c.names = union(s.cfg.Balancer.Sources(), slices.Compact(others))
	return c
}

func (s *Server) running() []stream.ActiveStream {
	if s.cfg.Splitter == nil {
		return nil
	}
	return s.cfg.Splitter.Running()
}

// union merges two sorted sets. It copies a only if b adds to it.
func union(a, b []string) []string {
	var all []string
	for _, name := range b {
		if i, isInBoth := slices.BinarySearch(a, name); !isInBoth {
			all, a = append(append(all, a[:i]...), name), a[i:]
		}
	}
	if all == nil {
		return a
	}
	return append(all, a...)
}

func (c streamCatalog) has(name string) bool {
	_, ok := slices.BinarySearch(c.names, name)
	return ok
}

func (c streamCatalog) status(name string) stream.Status {
	if r, ok := c.running[name]; ok {
		return r.Status
	}
	if status, ok := c.active[name]; ok {
		return status
	}
	return c.states.Status(name)
}

func (c streamCatalog) stats(name string) (s stream.Stats) {
	if r, ok := c.running[name]; ok {
		s = r.Stats()
		if c.cfg.Gate.HasGuests(r.Path) { // the feed counts them too
			s.Viewers = min(s.Viewers, c.cfg.Gate.StreamViewers(r.Path))
		}
	}
	if c.cfg.Splitter.IsTimeshifted(name) { // viewers of the past have a slot, but no feed
		s.Viewers = max(s.Viewers, c.cfg.Gate.StreamViewers(name))
	}
	return s
}

// state is like status, but takes no lock.
func (c streamCatalog) state(name string) stream.State {
	if r, ok := c.running[name]; ok {
		return r.Status.State
	}
	return cmp.Or(c.active[name].State, stream.Idle)
}

// filter returns the names that match the parameters q and state of r.
func (c streamCatalog) filter(r *http.Request, names []string) ([]string, error) {
	text, state := strings.ToLower(r.URL.Query().Get("q")), stream.State(r.URL.Query().Get("state"))
	if state != "" && !slices.Contains(stateOrder, state) {
		return nil, badRequest("state must be idle, connecting, live, vod or failed")
	}
	if state == "" && text == "" {
		return names, nil
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return state != "" && c.state(name) != state || text != "" && !c.mentions(name, text)
	}), nil
}

// mentions reports whether the path, display name or group of a stream contains a lower-case text, or whether the text
// is the server of its source.
func (c streamCatalog) mentions(name, text string) bool {
	if strings.Contains(strings.ToLower(name), text) {
		return true
	}
	s := c.sourceOf(name)
	if strings.Contains(text, "://") {
		return strings.EqualFold(redact(s.Endpoint).Server, text)
	}
	return strings.Contains(strings.ToLower(s.Name), text) || strings.Contains(strings.ToLower(s.Group), text)
}

// sourceOf returns the source of a stream, or that of a ladder's first member.
func (c streamCatalog) sourceOf(name string) source.Config {
	if ladder, members := c.ladderOf(name); ladder == name {
		name = cmp.Or(members...)
	}
	return source.Parse(c.cfg.Balancer.SourceTarget(name))
}

// describe returns a stream without the tokens that a viewer has put into its path.
func (c streamCatalog) describe(r *http.Request, name string) Stream {
	s := c.describeAsNamed(r, name)
	if path := httprule.RedactTokens(s.Path); path != s.Path && s.Kind != KindSource {
		s.Path = path
		s.Preview = ""
		s.URLs = map[string]string{}
	}
	return s
}

func (c streamCatalog) describeAsNamed(r *http.Request, name string) Stream {
	s := Stream{Key: stream.Key{Path: name}, Kind: KindDynamic, Status: c.status(name), Stats: c.stats(name)}
	if running, ok := c.running[name]; ok {
		s.Key = running.Key
	}
	if slices.Contains(c.channels, name) {
		s.Kind = KindChannel
	} else if target := c.cfg.Balancer.SourceTarget(name); target != "" {
		s.Kind, s.Metadata = KindSource, source.Parse(target).Metadata
	} else if slices.Contains(c.ladders, name) {
		s.Kind, s.Metadata = KindLadder, c.sourceOf(name).Metadata
	}
	if p, ok := c.proxied[name]; ok && s.Kind == KindDynamic {
		c.describeProxied(r, p, &s)
		return s
	}
	if c.running[name].IsResponse {
		s.URLs = map[string]string{} // it plays only at the origin's URL
		return s
	}
	if c.cfg.Splitter != nil && s.Query == "" {
		s.Renditions = c.cfg.Splitter.Renditions(name)
	}
	s.URLs = c.playbackURLs(r, s.Key, s.Tracks)
	c.addTimeshift(r, &s)
	return s
}

func (s *Server) listStreams(r *http.Request) (ListPage[Stream], error) {
	c := s.newCatalog()
	names, err := c.filter(r, c.names)
	if err != nil {
		return ListPage[Stream]{}, err
	}
	if r.URL.Query().Get("sort") != "" {
		return c.sortedPage(r, names)
	}
	return pageOfKeys(r, names, func(i int) Stream { return c.describe(r, names[i]) })
}

func (s *Server) stream(r *http.Request) (Stream, error) {
	k, err := keyOf(r)
	if err != nil {
		return Stream{}, err
	}
	c := s.newCatalog()
	name, ok := c.find(k.String())
	if !ok && r.URL.Query().Get("allow_missing") != "true" {
		return Stream{}, errNoStream
	}
	return c.describe(r, name), nil
}

// find returns the stream that is listed under a name.
func (c streamCatalog) find(listed string) (name string, ok bool) {
	if c.has(listed) {
		return listed, true
	}
	for name := range c.running {
		if httprule.RedactTokens(name) == listed {
			return name, true
		}
	}
	return listed, false
}

func (s *Server) serveSnapshot(w http.ResponseWriter, r *http.Request) error {
	k, err := keyOf(r)
	if err != nil {
		return err
	}
	if s.cfg.Splitter == nil {
		return errNoSplitter
	}
	frame, err := s.cfg.Splitter.Snapshot(r.Context(), k)
	if err != nil {
		return problem.New(http.StatusNotFound, "no snapshot: %v", err)
	}
	w.Header().Set("Content-Type", frame.ContentType)
	w.Write(frame.Data) //nolint:errcheck // the client has disconnected
	return nil
}

var (
	errNoStream   = problem.New(http.StatusNotFound, "no stream is configured or running at this path")
	errNoSplitter = problem.New(http.StatusConflict, "this needs splitter in -mode")
)

// keyOf returns the stream that r names. Clients that are generated from the OpenAPI document escape the slashes of
// the path, and may include the first.
func keyOf(r *http.Request) (stream.Key, error) {
	path, err := cleanPath(r.PathValue("path"))
	return stream.Key{Path: path, Query: r.URL.Query().Get("query")}, err
}

func cleanPath(unescaped string) (string, error) {
	path, err := proxy.CleanPath((&url.URL{Path: "/" + strings.TrimPrefix(unescaped, "/")}).EscapedPath())
	if err != nil || path == "/" {
		return "", badRequest("expected the path of a stream, such as cam/door")
	}
	return path, nil
}

package api

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/cmd/weir/internal/node/channellist"
	"weir/proxy/config/source"
	"weir/proxy/format/problem"
	"weir/proxy/monitor/stream"
	"weir/splitter"
)

// A SourceStore changes the sources of a node. A target is a URL with options, as in -source. Errors that the client
// can correct are *problem.Details.
type SourceStore interface {
	// IsEditable reports whether the source at path was added through the admin API.
	IsEditable(path string) bool
	// SetSource stores and applies a source. An empty target removes it. A source that the cluster already has is
	// changed there even without toCluster.
	SetSource(path, target string, toCluster bool) error
	// TrialUpstream returns an upstream that has only the given source. It changes nothing.
	TrialUpstream(path, target string) (splitter.TrialUpstream, error)
	// DisabledSources returns the sources that the balancer lacks, by path. The caller must not modify them.
	DisabledSources() map[string]DisabledSource
}

// A DisabledSource is a source that this edge cannot use, for example because a file that it names is gone.
type DisabledSource struct {
	Target string
	Error  string // without credentials
	Since  time.Time
}

// sourceTarget returns the target of the source at path, even if it is disabled, or "".
func (s *Server) sourceTarget(path string) string {
	return cmp.Or(s.cfg.Sources.DisabledSources()[path].Target, s.cfg.Balancer.SourceTarget(path))
}

// A Source is a configured source.
type Source struct {
	Path string `json:"path"`
	RedactedEndpoint
	source.Metadata
	source.TrackOptions
	Always   bool               `json:"always"`
	Fallback bool               `json:"fallback,omitempty"`
	Backups  []RedactedEndpoint `json:"backups,omitempty"`
	Editable bool               `json:"editable"`
	stream.Status

	Timeshift string `json:"timeshift,omitempty"`
}

// A RedactedEndpoint is one URL of a source without what may be secret: the password, path, query and headers.
type RedactedEndpoint struct {
	Server      string `json:"server"` // the URL's scheme and host
	Username    string `json:"username,omitempty"`
	HasPassword bool   `json:"has_password"`
	source.Endpoint
}

func redact(e source.Endpoint) RedactedEndpoint {
	r := RedactedEndpoint{Server: "file://", Endpoint: e}
	address, _, _ := strings.Cut(e.URL, "#")
	if u, err := url.Parse(address); err == nil && u.Scheme != "" {
		r.Server = u.Scheme + "://" + u.Host
		password, isLogin := u.User.Password()
		r.HasPassword = password != ""
		if isLogin { // a user name alone may be a token
			r.Username = u.User.Username()
		}
	}
	r.URL, r.Headers = "", nil
	r.Probe, _, _ = strings.Cut(r.Probe, ":") // only its kind
	return r
}

var (
	errNoSource    = problem.New(http.StatusNotFound, "this path has no source")
	errNotEditable = problem.New(http.StatusConflict,
		"this source is defined in the configuration or a channel list; change it there")
)

func (s *Server) describeSource(path string) Source {
	c := source.Parse(s.sourceTarget(path))
	out := Source{
		Path: path, RedactedEndpoint: redact(c.Endpoint), Metadata: c.Metadata, Always: c.Always, Fallback: c.Fallback,
		TrackOptions: c.TrackOptions, Editable: s.cfg.Sources.IsEditable(path), Status: s.states.Status(path),
		Timeshift: c.Timeshift,
	}
	if d, ok := s.cfg.Sources.DisabledSources()[path]; ok {
		out.Status = stream.Status{State: stream.Failed, Since: d.Since, LastError: d.Error, LastErrorAt: d.Since}
	}
	for _, b := range c.Backups {
		out.Backups = append(out.Backups, redact(b))
	}
	return out
}

func (s *Server) listSources(r *http.Request) (ListPage[Source], error) {
	c := streamCatalog{Server: s, active: s.states.Active()}
	disabled := slices.Sorted(maps.Keys(s.cfg.Sources.DisabledSources()))
	for _, path := range disabled {
		c.active[path] = stream.Status{State: stream.Failed}
	}
	paths, err := c.filter(r, union(s.cfg.Balancer.Sources(), disabled))
	if err != nil {
		return ListPage[Source]{}, err
	}
	return pageOfKeys(r, paths, func(i int) Source { return s.describeSource(paths[i]) })
}

func (s *Server) listChannelLists(r *http.Request) (ListPage[channellist.Status], error) {
	return pageOf(r, s.cfg.Lists(), func(l channellist.Status) string { return l.Path })
}

// existingSource returns the canonical path of a source.
func (s *Server) existingSource(name string) (path string, err error) {
	if path, err = cleanPath(name); err == nil && s.sourceTarget(path) == "" {
		err = errNoSource
	}
	return path, err
}

func (s *Server) source(r *http.Request) (Source, error) {
	path, err := s.existingSource(r.PathValue("path"))
	if err != nil {
		return Source{}, err
	}
	return s.describeSource(path), nil
}

// saveSource serves PUT, which replaces a source, and PATCH, which keeps the fields that the body lacks.
func (s *Server) saveSource(w http.ResponseWriter, r *http.Request) error {
	path, err := cleanPath(r.PathValue("path"))
	body, errBody := readBody(r)
	if err = cmp.Or(err, errBody); err != nil {
		return err
	}
	code, err := s.editSource(r, path, body)
	if err != nil {
		return err
	}
	return writeJSON(w, r, code, s.describeSource(path))
}

func (s *Server) editSource(r *http.Request, path string, body []byte) (code int, err error) {
	isCluster, err := s.coversCluster(r)
	if err != nil {
		return 0, err
	}
	isPatch := r.Method == http.MethodPatch
	s.editing.Lock()
	defer s.editing.Unlock()
	old := s.sourceTarget(path)
	switch code = http.StatusOK; {
	case old == "" && isPatch:
		return 0, errNoSource
	case old == "":
		code = http.StatusCreated
	case !s.cfg.Sources.IsEditable(path):
		return 0, errNotEditable
	case !isPatch:
		old = ""
	}
	target, err := patchTarget(old, body)
	if err != nil {
		return 0, err
	}
	return code, s.cfg.Sources.SetSource(path, target, isCluster)
}

func (s *Server) deleteSource(r *http.Request) error {
	isCluster, err := s.coversCluster(r)
	if err != nil {
		return err
	}
	s.editing.Lock()
	defer s.editing.Unlock()
	path, err := s.existingSource(r.PathValue("path"))
	if err != nil {
		return err
	}
	if !s.cfg.Sources.IsEditable(path) {
		return errNotEditable
	}
	return s.cfg.Sources.SetSource(path, "", isCluster)
}

const (
	maxSourceTests    = 4 // at a time
	sourceTestTimeout = 15 * time.Second
)

// trialTarget returns the source that r asks to test. With ?path=, the body is a patch of that source.
func (s *Server) trialTarget(r *http.Request) (string, error) {
	body, err := readBody(r)
	if err != nil {
		return "", err
	}
	if !r.URL.Query().Has("path") {
		return patchTarget("", body)
	}
	path, err := s.existingSource(r.URL.Query().Get("path"))
	if err != nil {
		return "", err
	}
	if s.cfg.Balancer.IsListed(path) { // a trial lacks the restrictions that apply to an untrusted list
		return "", problem.New(http.StatusConflict, "a channel of a list cannot be tested; play it instead")
	}
	return patchTarget(s.sourceTarget(path), body)
}

// testSource pulls a source without saving it.
func (s *Server) testSource(r *http.Request) (result stream.SourceTestResult, err error) {
	target, err := s.trialTarget(r)
	if err != nil {
		return result, err
	}
	const path = "/test"
	upstream, err := s.cfg.Sources.TrialUpstream(path, target)
	if err != nil {
		return result, err
	}
	if s.cfg.Splitter == nil {
		return result, errNoSplitter
	}
	select {
	case s.tests <- struct{}{}:
		defer func() { <-s.tests }()
	default:
		return result, problem.New(http.StatusTooManyRequests, "%d tests are already running", maxSourceTests)
	}
	ctx, cancel := context.WithTimeout(r.Context(), sourceTestTimeout)
	defer cancel()
	return s.cfg.Splitter.TestSource(ctx, upstream, path), nil
}

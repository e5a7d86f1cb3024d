package api

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/internal/problem"
	"weir/internal/stream"
	"weir/proxy"
)

// A SourceStore changes the sources of a node. A target is a URL with options, as in -source. Errors that the client
// can correct are *problem.Details.
type SourceStore interface {
	// IsEditable reports whether the source at path was added through the admin API.
	IsEditable(path string) bool
	// SetSource stores and applies a source. An empty target removes it.
	SetSource(path, target string) error
	// TrialUpstream returns an upstream that has only the given source. It changes nothing.
	TrialUpstream(path, target string) (proxy.Upstream, error)
}

// A Source is a configured source. It omits what may be secret: the password, the URL's path and query, and headers.
type Source struct {
	Path        string `json:"path"`
	Server      string `json:"server"` // the URL's scheme and host
	Username    string `json:"username,omitempty"`
	HasPassword bool   `json:"has_password"`
	Editable    bool   `json:"editable"`
	SourceOptions
	stream.Status
}

var errNoSource = problem.New(http.StatusNotFound, "this path has no source")

func (s *Server) describeSource(path string) Source {
	in := parseTarget(s.cfg.Balancer.SourceTarget(path))
	out := Source{
		Path: path, Server: "file://", Editable: s.cfg.Sources.IsEditable(path), SourceOptions: in.SourceOptions,
		Status: s.states.Status(path),
	}
	if u, err := url.Parse(in.URL); err == nil && u.Scheme != "" {
		out.Server, out.Username = u.Scheme+"://"+u.Host, u.User.Username()
		if _, out.HasPassword = u.User.Password(); !out.HasPassword {
			out.Username = "" // a user name alone may be a token
		}
	}
	out.Headers = nil
	out.Probe, _, _ = strings.Cut(out.Probe, "?")
	return out
}

func (s *Server) listSources(r *http.Request) (Page[Source], error) {
	paths, err := catalog{active: s.states.Active()}.filter(r, s.cfg.Balancer.Sources())
	if err != nil {
		return Page[Source]{}, err
	}
	return pageOfKeys(r, paths, func(i int) Source { return s.describeSource(paths[i]) })
}

// existingSource returns the path of the source that r names.
func (s *Server) existingSource(r *http.Request) (path string, err error) {
	if path, err = cleanPath(r.PathValue("path")); err == nil && s.cfg.Balancer.SourceTarget(path) == "" {
		err = errNoSource
	}
	return path, err
}

func (s *Server) source(r *http.Request) (Source, error) {
	path, err := s.existingSource(r)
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
	code, err := s.editSource(path, body, r.Method == http.MethodPatch)
	if err != nil {
		return err
	}
	return writeJSON(w, r, code, s.describeSource(path))
}

func (s *Server) editSource(path string, body []byte, isPatch bool) (code int, err error) {
	s.editing.Lock()
	defer s.editing.Unlock()
	var in sourceInput
	switch old := s.cfg.Balancer.SourceTarget(path); {
	case old == "" && isPatch:
		return 0, errNoSource
	case old == "":
		code = http.StatusCreated
	case isPatch:
		in = parseTarget(old)
	}
	if err := decode(body, &in); err != nil {
		return 0, err
	}
	target, err := in.target()
	if err != nil {
		return 0, err
	}
	return cmp.Or(code, http.StatusOK), s.cfg.Sources.SetSource(path, target)
}

func (s *Server) deleteSource(r *http.Request) error {
	s.editing.Lock()
	defer s.editing.Unlock()
	path, err := s.existingSource(r)
	if err != nil {
		return err
	}
	return s.cfg.Sources.SetSource(path, "")
}

const (
	maxSourceTests    = 4 // at a time
	sourceTestTimeout = 15 * time.Second
)

// testSource pulls a source without saving it. With ?path=, the body is a patch of that source.
func (s *Server) testSource(r *http.Request) (result stream.TestResult, err error) {
	var in sourceInput
	if q := r.URL.Query(); q.Has("path") {
		r.SetPathValue("path", q.Get("path"))
		path, err := s.existingSource(r)
		if err != nil {
			return result, err
		}
		in = parseTarget(s.cfg.Balancer.SourceTarget(path))
	}
	if err := readJSON(r, &in); err != nil {
		return result, err
	}
	target, err := in.target()
	if err != nil {
		return result, err
	}
	const path = "/test"
	upstream, err := s.cfg.Sources.TrialUpstream(path, target)
	if err != nil {
		return result, err
	}
	if s.splitter == nil {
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
	return s.splitter.TestSource(ctx, upstream, path), nil
}

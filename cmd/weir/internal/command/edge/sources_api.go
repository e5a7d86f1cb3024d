package edge

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/cmd/weir/internal/node/api"
	"weir/cmd/weir/internal/node/replicated"
	"weir/passthrough/health"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/format/problem"
	"weir/splitter"
)

// maxSourceLength limits a source URL with its options, in bytes.
const maxSourceLength = 8 << 10

// A sourceStatus describes a source in the admin API. It omits the password and the URL's path, which may also be a
// secret.
type sourceStatus struct {
	Kept bool `json:"kept"` // added through the admin API, which may therefore change it
	origin.OriginStatus
}

func (r *configReloader) listSources(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	writeJSON(w, r.sources(""))
}

// sources returns the source of path, or all sources if path is empty.
func (r *configReloader) sources(path string) []sourceStatus {
	r.mu.Lock()
	configured := r.fixedSources
	r.mu.Unlock()
	all := []sourceStatus{}
	origins := r.origins.SourceStatus(path)
	if path == "" {
		origins = r.origins.Status().(origin.Status).Origins
	}
	for _, o := range origins {
		if o.Path != "" {
			all = append(all, sourceStatus{configured[o.Path] == "", o})
		}
	}
	disabled := r.DisabledSources()
	for _, p := range slices.Sorted(maps.Keys(disabled)) {
		if path == "" || path == p {
			d := disabled[p]
			o := origin.OriginStatus{Path: p, State: health.Down, Reason: d.Error, Since: d.Since}
			all = append(all, sourceStatus{configured[p] == "", o})
		}
	}
	return all
}

// withSourcePath calls h with the canonical stream path that follows /sources.
func withSourcePath(h func(w http.ResponseWriter, req *http.Request, path string)) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		path, err := proxy.CleanPath(strings.TrimPrefix(req.URL.EscapedPath(), "/sources"))
		if err != nil || path == "/" {
			http.Error(w, "A stream path must follow /sources, as in /sources/cam/door.", http.StatusBadRequest)
			return
		}
		h(w, req, path)
	}
}

func (r *configReloader) showSource(w http.ResponseWriter, _ *http.Request, path string) {
	r.writeSource(w, http.StatusOK, path)
}

func (r *configReloader) writeSource(w http.ResponseWriter, code int, path string) {
	all := r.sources(path)
	if len(all) == 0 {
		http.Error(w, "This path has no source.", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	writeJSON(w, all[0])
}

// putSource handles PUT /sources/PATH. The body is the source's URL with options, as in -source.
func (r *configReloader) putSource(w http.ResponseWriter, req *http.Request, path string) {
	body, err := io.ReadAll(http.MaxBytesReader(w, req.Body, maxSourceLength))
	target := strings.TrimSpace(string(body))
	if err != nil || target == "" || strings.ContainsAny(target, "\r\n") {
		http.Error(w, "The body must be the source's URL on one line, such as rtsp://10.0.0.9/stream1.",
			http.StatusBadRequest)
		return
	}
	code := http.StatusOK
	if len(r.sources(path)) == 0 {
		code = http.StatusCreated
	}
	if !writeSourceError(w, r.changeSource(path, target, false)) {
		r.writeSource(w, code, path)
	}
}

func (r *configReloader) deleteSource(w http.ResponseWriter, _ *http.Request, path string) {
	if len(r.sources(path)) == 0 {
		r.writeSource(w, http.StatusNotFound, path)
		return
	}
	if !writeSourceError(w, r.changeSource(path, "", false)) {
		w.WriteHeader(http.StatusNoContent)
	}
}

var errSourceInConfig = errors.New("this source is defined in the configuration; change it there")

// errInvalidSource is wrapped by errors in a source URL.
var errInvalidSource = errors.New("invalid source")

// sourceProblem gives the error of a change its HTTP status, as a *problem.Details. It returns nil for nil.
func sourceProblem(err error) error {
	code := http.StatusInternalServerError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errSourceInConfig), errors.Is(err, errSourceFileFull), errors.Is(err, replicated.ErrFull):
		code = http.StatusConflict
	case errors.Is(err, replicated.ErrStopped):
		code = http.StatusServiceUnavailable
	case errors.Is(err, errInvalidSource):
		code = http.StatusBadRequest
	}
	return problem.New(code, "%v", err)
}

// writeSourceError responds with err unless it is nil, and reports whether it did.
func writeSourceError(w http.ResponseWriter, err error) bool {
	if errors.Is(err, replicated.ErrStopped) {
		w.Header().Set("Retry-After", api.RetryAfter)
	}
	if p, ok := errors.AsType[*problem.Details](sourceProblem(err)); ok {
		http.Error(w, err.Error(), p.Status)
	}
	return err != nil
}

// SetSource implements api.SourceStore.
func (r *configReloader) SetSource(path, target string) error {
	return sourceProblem(r.changeSource(path, target, r.shared != nil))
}

// IsEditable implements api.SourceStore.
func (r *configReloader) IsEditable(path string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	stored := r.storedSources.target(path)
	return stored != "" && stored == r.currentTarget(path) // otherwise the configuration overrides it
}

// DisabledSources implements api.SourceStore.
func (r *configReloader) DisabledSources() map[string]api.DisabledSource {
	return *r.disabled.Load()
}

// TrialUpstream implements api.SourceStore. The balancer is never run, so it makes no health checks.
func (r *configReloader) TrialUpstream(path, target string) (proxy.Upstream, error) {
	r.mu.Lock()
	o := r.configured
	r.mu.Unlock()
	o.Origins, o.Groups, o.Sources = nil, "", []string{source.Entry(path, target)}
	if err := o.Validate(); err != nil {
		return nil, sourceProblem(fmt.Errorf("%w: %w", errInvalidSource, err))
	}
	return origin.NewBalancer(o, prometheus.NewRegistry(), zap.NewNop()), nil
}

// changeSource makes the URL target the source of the stream at path, or removes the source if target is empty.
// See change for toCluster.
func (r *configReloader) changeSource(path, target string, toCluster bool) error {
	r.mu.Lock()
	isConfigured := r.fixedSources[path] != ""
	r.mu.Unlock()
	if isConfigured {
		return errSourceInConfig
	}
	if target != "" {
		if err := origin.ValidateSource(source.Entry(path, target)); err != nil {
			return fmt.Errorf("%w: %w", errInvalidSource, err)
		}
	}
	if source.Parse(target).Window() > 0 && !r.splitter.CanTimeshift() {
		return fmt.Errorf("%w: timeshift %w", errInvalidSource, splitter.ErrNoTimeshiftDir)
	}
	if target != "" && strings.Contains(path, "*") {
		r.log.Warn(wildcardWarning("source", path, sourceRemedy))
	}
	err := r.change(r.storedSources, path, target, toCluster)
	if s, ok := r.DisabledSources()[path]; ok && err == nil { // its file has changed since the validation
		return fmt.Errorf("the source is stored, but disabled: %s", s.Error)
	}
	return err
}

package edge

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/cmd/weir/internal/node/api"
	"weir/cmd/weir/internal/node/replicated"
	"weir/passthrough/origin"
	"weir/proxy/config/source"
	"weir/proxy/format/problem"
	"weir/splitter"
)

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

// SetSource implements api.SourceStore.
func (r *configReloader) SetSource(path, target string, toCluster bool) error {
	return sourceProblem(r.changeSource(path, target, toCluster))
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
func (r *configReloader) TrialUpstream(path, target string) (splitter.TrialUpstream, error) {
	r.mu.Lock()
	o := r.configured
	r.mu.Unlock()
	o.Origins, o.UDPXY = nil, ""
	o.Sources = []string{source.Entry(path, target)}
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
	pathErr := r.validatePath(path)
	r.mu.Unlock()
	if isConfigured {
		return errSourceInConfig
	}
	if target != "" {
		if err := errors.Join(pathErr, origin.ValidateSource(source.Entry(path, target))); err != nil {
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

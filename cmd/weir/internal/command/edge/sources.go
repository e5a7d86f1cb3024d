package edge

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/node/api"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/config/source"
)

// mergeInto returns o with the stored sources added. A source in the configuration wins over a stored one with the same
// path.
func (t *entryTable) mergeInto(o origin.Options) origin.Options {
	configured := sourceTargets(o)
	o.Sources = slices.Clone(o.Sources)
	for _, path := range t.paths() {
		if configured[path] == "" {
			o.Sources = append(o.Sources, source.Entry(path, t.target(path)))
		}
	}
	return o
}

// sourceTargets returns the URL and options of each source in o, by canonical path.
func sourceTargets(o origin.Options) map[string]string {
	targets := make(map[string]string, len(o.Sources))
	for _, s := range o.Sources {
		path, target, _ := strings.Cut(s, "=")
		if path, err := proxy.CleanPath(path); err == nil {
			targets[path] = target
		}
	}
	return targets
}

// applySources puts the configured and the stored sources into effect. A source that is invalid now disables only
// itself: a file that it names may be gone, or it may need a later release. r.mu must be held.
func (r *configReloader) applySources(configured origin.Options) error {
	o := r.storedSources.mergeInto(configured)
	targets, disabled := sourceTargets(o), map[string]api.DisabledSource{}
	disableInvalid := func(validate func(path, entry string) error) {
		o.Sources = slices.DeleteFunc(o.Sources, func(entry string) bool {
			path, target, _ := strings.Cut(entry, "=")
			path, _ = proxy.CleanPath(path) // it has been validated
			err := validate(path, entry)
			if err != nil {
				disabled[path] = r.describeDisabled(path, target, err)
			}
			return err != nil
		})
	}
	disableInvalid(func(path, _ string) error { return r.validatePath(path) })
	if r.origins.Configure(o) != nil {
		disableInvalid(func(_, entry string) error { return origin.ValidateSource(entry) })
		if err := r.origins.Configure(o); err != nil {
			return err
		}
	}
	r.configured, r.fixedSources = configured, sourceTargets(configured)
	r.disabled.Store(&disabled)
	r.unstable = map[string]bool{}
	for path, target := range targets {
		setOrDelete(r.unstable, path, disabled[path].Target != "" || isFileTarget(target))
	}
	return nil
}

// applySource is applySources after a change of the stored source at one path. Of the others, it looks only at those
// that come and go with a file. r.mu must be held.
func (r *configReloader) applySource(changed string) {
	disabled := map[string]api.DisabledSource{}
	r.unstable[changed] = true
	for path := range r.unstable {
		target := cmp.Or(r.fixedSources[path], r.storedSources.target(path))
		isLater := func(other string) bool { // in the order of mergeInto
			return r.fixedSources[other] == "" && (other > path || r.fixedSources[path] != "")
		}
		err := r.validatePath(path)
		if err == nil || target == "" {
			err = r.origins.SetSource(path, target, isLater)
		}
		if err != nil {
			disabled[path] = r.describeDisabled(path, target, err)
			r.origins.SetSource(path, "", isLater) //nolint:errcheck // a removal cannot fail
		}
		setOrDelete(r.unstable, path, err != nil || isFileTarget(target))
	}
	r.disabled.Store(&disabled)
}

func isFileTarget(target string) bool {
	return filepath.IsAbs(target) || strings.HasPrefix(target, "file:")
}

// describeDisabled returns the state of a source that is invalid. It logs a new error.
func (r *configReloader) describeDisabled(path, target string, err error) api.DisabledSource {
	if s := r.DisabledSources()[path]; s.Target == target && s.Error == err.Error() {
		return s
	}
	r.log.Warn("source disabled", zap.String("path", path), zap.Error(err))
	return api.DisabledSource{Target: target, Error: err.Error(), Since: time.Now()}
}

// currentTarget returns the target of the configured or stored source at path, even if it is disabled, or "".
func (r *configReloader) currentTarget(path string) string {
	if s, ok := r.DisabledSources()[path]; ok || r.origins.IsListed(path) {
		return s.Target
	}
	return r.origins.SourceTarget(path)
}

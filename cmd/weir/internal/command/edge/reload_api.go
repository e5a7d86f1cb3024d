package edge

import (
	"errors"
	"flag"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy"
	"weir/proxy/format/problem"
)

// reloadForAPI serves POST /api/v1/config/reload. The status is 422 if the configuration is invalid.
func (r *configReloader) reloadForAPI() (api.ReloadResult, error) {
	done, err := r.reload()
	if err == nil {
		return api.ReloadResult{Changed: done.Changed, NeedRestart: done.Restart, Warnings: done.Warnings}, nil
	}
	p := problem.New(http.StatusUnprocessableEntity, "the configuration was not reloaded")
	p.Errors = done.Mistakes
	if !errors.Is(err, errInvalidConfig) {
		p = problem.New(http.StatusInternalServerError, "%s", p.Detail)
		p.Errors = []string{err.Error()}
	}
	return api.ReloadResult{}, p
}

// settings returns the effective flags by name.
func (r *configReloader) settings() (all []api.Setting) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.effective)) {
		v := r.effective[name]
		all = append(all, api.Setting{Name: name, Value: v.shown, Source: v.source, NeedsRestart: v.needsRestart})
	}
	return all
}

// redactedValue returns a flag's value without secrets.
func (c *Config) redactedValue(f *flag.Flag) string {
	value := f.Value.String()
	if placeholder, _ := flag.UnquoteUsage(f); placeholder == "secret" && value != "" || c.IsSecret(f.Name) {
		return "***"
	}
	if u, err := url.Parse(value); err == nil && u.Host != "" && !cli.IsRepeatable(f) {
		value = proxy.Redact(u)
	} else if err != nil && strings.Contains(value, "://") && !cli.IsRepeatable(f) {
		return "***"
	}
	if c.Schemas[f.Name] != nil {
		return c.Conceal(value)
	}
	return value
}

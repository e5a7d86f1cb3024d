package edge

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy"
)

// routes returns the admin API routes for the configuration and the sources.
func (r *configReloader) routes() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"GET /config":               r.serveConfig,
		"POST /config/reload":       r.serveReload,
		"GET /sources":              r.listSources,
		"GET /sources/{path...}":    withSourcePath(r.showSource),
		"PUT /sources/{path...}":    withSourcePath(r.putSource),
		"DELETE /sources/{path...}": withSourcePath(r.deleteSource),
	}
}

// serveReload handles POST /config/reload. It responds with 422 if the configuration is invalid.
func (r *configReloader) serveReload(w http.ResponseWriter, _ *http.Request) {
	done, err := r.reload()
	w.Header().Set("Content-Type", "application/json")
	switch {
	case errors.Is(err, errInvalidConfig):
		w.WriteHeader(http.StatusUnprocessableEntity)
	case err != nil:
		done.Mistakes = []string{err.Error()}
		w.WriteHeader(http.StatusInternalServerError)
	}
	writeJSON(w, done)
}

func writeJSON(w io.Writer, v any) {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	enc.Encode(v) //nolint:errcheck // the client has gone
}

// serveConfig handles GET /config. It lists the effective flags in YAML, first those that were set and then the
// defaults.
func (r *configReloader) serveConfig(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	io.WriteString(w, r.effectiveConfig()) //nolint:errcheck // the client has gone
}

// effectiveConfig renders the response of GET /config, so that r.mu is not held while a client reads it.
func (r *configReloader) effectiveConfig() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var set, defaults strings.Builder
	for _, name := range slices.Sorted(maps.Keys(r.effective)) {
		v := r.effective[name]
		if v.needsRestart {
			v.source += "; a new value takes effect after weir upgrade"
		}
		value := yamlValue(v.flag, v.shown)
		if v.source == "" {
			fmt.Fprintf(&defaults, "%s: %s\n", name, value)
			continue
		}
		fmt.Fprintf(&set, "%s: %s   # %s\n", name, value, strings.TrimPrefix(v.source, "; "))
	}
	return set.String() + "\n# Defaults:\n" + defaults.String()
}

// settings returns the effective flags by name.
func (r *configReloader) settings() (all []api.Setting) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.effective)) {
		v := r.effective[name]
		all = append(all, api.Setting{
			Name: name, Alias: cli.Alias(name), Value: v.shown, Source: v.source, NeedsRestart: v.needsRestart,
		})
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

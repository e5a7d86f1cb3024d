// Package dashboard serves the operators' web pages. They are static ES modules on the design system of package webui,
// and get all their data from /api/v1. main.js is the entry point, and each view has a file.
//
// static/uplot holds uPlot 1.6.32 from npm, unchanged.
package dashboard

import (
	"embed"
	"net/http"

	"weir/proxy/monitor/webui"
)

//go:embed static
var static embed.FS

// AddRoutes adds the dashboard to the routes of the admin API.
func AddRoutes(routes map[string]http.HandlerFunc) {
	files := webui.FileServer(static)
	serve := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Frame-Options", "DENY") // another site must not trick an operator into clicks
		files.ServeHTTP(w, r)
	}
	routes["GET /{$}"], routes["GET /dashboard/{file}"] = serve, serve
}

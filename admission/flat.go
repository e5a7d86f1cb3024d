package admission

import (
	"strings"

	"weir/proxy"
)

// flatStream returns the result of httprule.Set.FlatStream for the request of v. It does not apply to publishers and to
// Weir's VOD assets, whose files all belong to their folder.
func (g *Gate) flatStream(v *proxy.Viewer) (stream string, isAmbiguous bool) {
	isFile := v.Protocol == "http" && !v.Publish && v.Route.Kind != proxy.RouteVOD
	if !isFile || g.o.rules == nil {
		return "", false
	}
	escaped, _, _ := strings.Cut(v.Target, "?")
	if !strings.HasPrefix(escaped, "/") { // the absolute form
		_, hostAndPath, _ := strings.Cut(escaped, "://")
		_, escaped, _ = strings.Cut(hostAndPath, "/")
		escaped = "/" + escaped
	}
	return g.o.rules().FlatStream(v.Path, escaped)
}

// withholdFile keeps an authorized viewer from the origin's file at an ambiguous path. Weir's own stream of that name
// is not ambiguous.
func withholdFile(v *proxy.Viewer) error {
	if v.Route.Stream == "" {
		return refuse(proxy.Forbidden, "an origin may take the path for that of another stream in a flat folder")
	}
	v.StreamOnly = true
	return nil
}

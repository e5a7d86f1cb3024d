package admission

import "weir/proxy"

// flatStream returns the result of httprule.Set.FlatStream for the request of v. It does not apply to publishers and to
// Weir's VOD assets, whose files all belong to their folder.
func (g *Gate) flatStream(v *proxy.Viewer) (stream string, isAmbiguous bool) {
	isFile := v.Protocol == "http" && !v.Publish && v.Route.Kind != proxy.RouteVOD
	if !isFile || g.o.rules == nil {
		return "", false
	}
	return g.o.rules().FlatStream(v.Path, v.EscapedPath())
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

package admission

import (
	"weir/admission/credentials"
	"weir/proxy"
)

// needsTokenInURIs reports whether a cookie cannot carry the token of g from the manifest that v requests to the files
// that it lists. A cookie for /hls/cam is not sent for /hls/cam-1.ts, and a forward auth service does not read it.
func needsTokenInURIs(v *proxy.Viewer, g *credentials.Grant) bool {
	return v.FlatStream != "" || g.IsForManifest() || g.IsPerRequest()
}

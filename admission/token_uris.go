package admission

import "weir/admission/credentials"

// needsTokenInURIs reports whether a cookie cannot carry the token of g from a manifest to the files that it lists.
func needsTokenInURIs(g *credentials.Grant) bool { return g.IsForManifest() || g.IsPerRequest() }

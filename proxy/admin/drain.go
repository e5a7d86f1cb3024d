package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"

	"weir/proxy"
)

// isDrainRequested reports whether an operator has drained the node, which admission control's /drain route knows.
func (a *Admin) isDrainRequested() bool {
	for _, p := range a.conf.Parts {
		if provider, ok := p.Part.(proxy.AdminProvider); ok && p.Name == "admission" {
			var response responseRecorder
			provider.Admin().ServeHTTP(&response, &http.Request{Method: http.MethodGet, URL: &url.URL{Path: "/drain"}})
			var state struct{ Draining bool }
			return json.Unmarshal(response.Bytes(), &state) == nil && state.Draining
		}
	}
	return false
}

// A responseRecorder is an [http.ResponseWriter] that keeps only the body.
type responseRecorder struct{ bytes.Buffer }

func (*responseRecorder) Header() http.Header { return http.Header{} }
func (*responseRecorder) WriteHeader(int)     {}

package web

import (
	"net/http"

	"weir/proxy"
)

// allowErrorReads returns a writer whose errors any web page may read, if the request is for a route that has Methods.
// Scripts call those routes, and must be able to tell a stream that is not up from a network error, also when the next
// mode responds. Otherwise it returns w.
func (s *Router) allowErrorReads(w http.ResponseWriter, r *http.Request, route proxy.Route) http.ResponseWriter {
	if !isRead(r.Method) && route.Stream == "" { // the route may lack this method
		route = s.Resolve(http.MethodGet, r.URL.Path)
	}
	if entry := s.entry(route); entry == nil || entry.Methods == nil {
		return w
	}
	return corsWriter{w}
}

// A corsWriter adds the CORS header to an error response.
type corsWriter struct{ http.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w corsWriter) WriteHeader(code int) {
	if code >= http.StatusBadRequest && w.Header().Get("Access-Control-Allow-Origin") == "" {
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap supports http.ResponseController.
func (w corsWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

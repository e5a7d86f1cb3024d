package sharing

import "net/http"

// SchemeHeader is "https" in the request for a document over HTTPS, and absent from all others.
const SchemeHeader = "X-Forwarded-Proto"

// IsForHTTPS reports whether a request has that value.
func IsForHTTPS(h http.Header) bool {
	values := h[SchemeHeader]
	return len(values) == 1 && values[0] == "https"
}

// SetScheme adds SchemeHeader to a request, or removes it.
func SetScheme(h http.Header, isHTTPS bool) {
	delete(h, SchemeHeader)
	if isHTTPS {
		h[SchemeHeader] = []string{"https"}
	}
}

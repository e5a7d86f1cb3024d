// Package problem writes HTTP errors as problem details (RFC 9457).
package problem

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
)

// Details is an error with an HTTP status, and the body of its response.
type Details struct {
	Type   string   `json:"type"` // always about:blank, since the status says what kind of problem it is
	Title  string   `json:"title"`
	Status int      `json:"status"`
	Detail string   `json:"detail"`
	Errors []string `json:"errors,omitempty"` // if there are several causes
}

// New returns a problem with a formatted detail.
func New(status int, format string, args ...any) *Details {
	return &Details{
		Type: "about:blank", Title: http.StatusText(status), Status: status, Detail: fmt.Sprintf(format, args...),
	}
}

// Error implements the error interface.
func (d *Details) Error() string { return d.Detail }

// Write sends the response.
func (d *Details) Write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(d.Status)
	json.NewEncoder(w).Encode(d) //nolint:errcheck // the client has disconnected
}

// Serve calls next, and converts a plain-text error response, as from [http.Error], to problem details.
func Serve(next http.Handler, w http.ResponseWriter, r *http.Request) {
	c := errorRewritingWriter{ResponseWriter: w}
	next.ServeHTTP(&c, r)
	if c.status != 0 {
		New(c.status, "%s", strings.TrimSpace(c.text.String())).Write(w)
	}
}

// An errorRewritingWriter holds back a plain-text error response, and passes on all others.
type errorRewritingWriter struct {
	http.ResponseWriter
	status int // 0 unless the response is held back
	text   strings.Builder
}

func (w *errorRewritingWriter) WriteHeader(status int) {
	if status >= http.StatusBadRequest && strings.HasPrefix(w.Header().Get("Content-Type"), "text/plain") {
		w.status = status
		return
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *errorRewritingWriter) Write(b []byte) (int, error) {
	if w.status != 0 {
		return w.text.Write(b)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap serves [http.ResponseController].
func (w *errorRewritingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

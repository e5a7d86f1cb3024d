package origin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// storageBalancer returns a balancer that has a password and an API key for its origin. The origin echoes the
// credentials that it receives, demands the password, and creates a session for each POST.
func storageBalancer(t *testing.T, options string) *Balancer {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		w.Header().Set("Echo", strings.TrimSpace(user+" "+r.Header.Get("X-Api-Key")))
		switch {
		case user != "edge":
			w.WriteHeader(http.StatusUnauthorized)
		case r.Method == http.MethodPost:
			w.Header().Set("Location", path.Base(r.URL.Path)+"/session?"+r.URL.RawQuery)
			w.WriteHeader(http.StatusCreated)
		}
	}))
	t.Cleanup(s.Close)
	url := strings.Replace(s.URL, "//", "//edge:secret@", 1)
	b := httpBalancer(t, "-origin", url+"/base#probe=off,header=X-Api-Key: key"+options)
	proxytest.Background(t, b.Run)
	return b
}

// wantCredentials sends a request such as "GET /a" for v, and checks which credentials reach the origin.
func wantCredentials(t *testing.T, b *Balancer, v proxy.Viewer, request, want string, header ...string) {
	t.Helper()
	method, target, _ := strings.Cut(request, " ")
	req := newRequest(t, method, target, nil).WithContext(proxy.WithViewer(t.Context(), &v))
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := b.RoundTrip(req)
	if err != nil {
		t.Fatalf("%s %q: %v", request, header, err)
	}
	res.Body.Close()
	if got := res.Header.Get("Echo"); got != want {
		t.Errorf("%s %q: the origin received the credentials %q, want %q", request, header, got, want)
	}
}

func TestCredentialsAreForReading(t *testing.T) {
	const edge, sdp = "edge key", "application/sdp"
	b, viewer, publisher := storageBalancer(t, ""), proxy.Viewer{}, proxy.Viewer{CanWrite: true}
	for _, method := range []string{"DELETE", "PUT", "POST", "PATCH", "MKCOL", "UNKNOWN"} {
		wantCredentials(t, b, viewer, method+" /film.mp4", "")
		wantCredentials(t, b, viewer, method+" /film.mp4", "ann", "Authorization", proxytest.BasicAuth("ann", "x"))
		wantCredentials(t, b, publisher, method+" /film.mp4", edge)
	}
	for _, name := range []string{"X-HTTP-Method-Override", "X-HTTP-Method", "X-Method-Override", "X_Method_Override"} {
		wantCredentials(t, b, viewer, "GET /film.mp4", "", name, "DELETE")
	}
	wantCredentials(t, b, viewer, "GET /film.mp4?%5Fmethod=DELETE", "")
	wantCredentials(t, b, publisher, "MOVE /film.mp4", "", "Destination", "/base/other.mp4")
	for _, method := range []string{"GET", "HEAD", "OPTIONS", "PROPFIND"} { // the 401s above have caused no backoff
		wantCredentials(t, b, viewer, method+" /film.mp4", edge)
	}

	wantCredentials(t, b, viewer, "DELETE /cam/whep/session?id=1", "")
	wantCredentials(t, b, viewer, "POST /cam/whep?id=1", edge, "Content-Type", sdp)
	wantCredentials(t, b, viewer, "PATCH /cam/whep/session?id=1", edge)
	wantCredentials(t, b, viewer, "DELETE /cam/whep/session?id=1", edge)
	wantCredentials(t, b, viewer, "DELETE /cam/whep/session?id=2", "")
	wantCredentials(t, b, viewer, "POST /cam/whip", "", "Content-Type", sdp)
	wantCredentials(t, b, viewer, "POST /cam/whep", "", "Content-Type", sdp, "X-HTTP-Method-Override", "DELETE")

	b = storageBalancer(t, ",writes")
	wantCredentials(t, b, viewer, "DELETE /film.mp4", edge)
	wantCredentials(t, b, viewer, "MOVE /film.mp4", edge, "Destination", "/base/other.mp4")
	wantCredentials(t, b, publisher, "TRACE /film.mp4", "")
}

func TestWHEPSessionsAreBounded(t *testing.T) {
	b := storageBalancer(t, "")
	o, offer := b.table.originsOf(b.table.configs[0])[0], newRequest(t, "POST", "/cam/whep", nil)
	offer.Header.Set("Content-Type", "application/sdp")
	for i := range maxWHEPSessions + 1 {
		created := &http.Response{StatusCode: http.StatusCreated, Header: http.Header{"Location": {fmt.Sprint(i)}}}
		b.router.credentials.observe(offer, created, o)
	}
	if n := b.router.credentials.whepSessions.Len(); n != maxWHEPSessions {
		t.Errorf("%d sessions are remembered, want %d", n, maxWHEPSessions)
	}
}

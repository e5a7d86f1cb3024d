package progressive

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// HTTP/2 resets a stream when its write deadline expires, even if nothing is being written.
func TestHTTP2ViewerSurvivesAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h2c http.Protocols
		h2c.SetUnencryptedHTTP2(true)
		pipes := proxytest.NewPipeListener()
		server := &httptest.Server{Listener: pipes, Config: &http.Server{Protocols: &h2c}}
		server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			out := &httpWriter{w: w, rc: http.NewResponseController(w), lag: time.Second, usesNetHTTP: true}
			for _, chunk := range []string{"before ", "after"} {
				if err := out.write(r.Context(), []byte(chunk)); err != nil {
					t.Error(err)
				}
				time.Sleep(20 * time.Second)
			}
		})
		server.Start()
		defer server.Close()
		transport := &http.Transport{Protocols: &h2c, DialContext: pipes.DialContext}
		defer transport.CloseIdleConnections()
		res, err := (&http.Client{Transport: transport}).Get("http://edge/live.mp4")
		proxytest.Must(t, err)
		defer res.Body.Close()
		if body := proxytest.ReadAll(t, res.Body); body != "before after" {
			t.Errorf("received %q", body)
		}
	})
}

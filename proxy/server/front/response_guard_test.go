package front

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"weir/proxy/proxytest"
)

// Each handler returns without a panic once its client has half-closed the connection.
func TestCanceledResponseIsCompleteOrAborted(t *testing.T) {
	t.Parallel()
	enableTLS, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
		for step := range strings.SplitSeq(r.URL.RawQuery, ",") {
			switch step {
			case "wait":
				<-r.Context().Done()
			case "length":
				w.Header().Set("Content-Length", "4")
			case "write":
				io.WriteString(w, "ab") //nolint:errcheck // the client reports it
			case "long":
				w.Write(make([]byte, 10_000)) //nolint:errcheck // as above
			case "flush":
				w.(http.Flusher).Flush()
			case "identity":
				w.Header().Set("Transfer-Encoding", "identity")
			case "200":
				w.WriteHeader(http.StatusOK)
			case "204":
				w.WriteHeader(http.StatusNoContent)
			case "404":
				http.NotFound(w, r)
			}
		}
	}}, enableTLS)
	try := func(t *testing.T, way, steps string) error {
		dial, version := d.dialHTTP, "HTTP/1.1"
		if strings.HasSuffix(way, "TLS") {
			dial = tlsDialer(d.dialHTTPS, clientTLS)
		}
		if strings.HasPrefix(way, "1.0") {
			version = "HTTP/1.0"
		}
		c := d.client(t, dial)
		if strings.HasPrefix(way, "inline") {
			c.send(get)
			c.readHTTP()
		}
		c.send(message("GET /a?"+steps+" "+version, "Host: edge"))
		proxytest.Must(t, c.Conn.(interface{ CloseWrite() error }).CloseWrite())
		res, err := http.ReadResponse(c.br, nil)
		if err == nil {
			_, err = io.ReadAll(res.Body)
		}
		return err
	}
	var wg sync.WaitGroup // an inline request notices the half-close only after disconnectDelay
	defer wg.Wait()
	for steps, isComplete := range map[string]bool{
		"wait": false, "length,wait": false, "200,wait": false, "wait,404": false, "flush,wait": false,
		"write,flush,wait": false, "identity,write,flush,wait": false, "length,write,flush,wait": false,
		"wait,204": true, "wait,write": true, "wait,long": true, "length,write,flush,wait,write": true,
	} {
		for _, way := range []string{"1.0", "1.0 TLS", "1.1", "inline", "inline TLS"} {
			check := func(t *testing.T) {
				if err := try(t, way, steps); (err == nil) != isComplete {
					t.Errorf("error %v, want complete %v", err, isComplete)
				}
			}
			wg.Go(func() { t.Run(way+" "+steps, check) })
		}
	}
}

func TestHTTP10GetsNoInterimResponse(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusEarlyHints)
	}})
	for version, want := range map[string]int{"HTTP/1.0": http.StatusOK, "HTTP/1.1": http.StatusEarlyHints} {
		if res, _ := d.sendHTTP(t, message("GET /a "+version, "Host: edge")).readHTTP(); res.StatusCode != want {
			t.Errorf("%s: got %s first, want %d", version, res.Status, want)
		}
	}
}

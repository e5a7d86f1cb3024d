//go:build !portable

package front

import (
	"crypto/tls"
	"net"
	"net/http"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"weir/proxy/proxytest"
)

// For a client that reads slowly, a playlist does not wait behind a send buffer that a download has filled.
func TestPlaylistPassesSendBuffer(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	clientTLS.NextProtos = []string{"h2"}
	filled, asked := make(chan struct{}), make(chan struct{})
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" {
			close(asked)
			return
		}
		defer close(filled)
		_ = writeForever(w, 200*time.Millisecond) // it ends when the socket is full
	}}, enableTLS)
	c := requestWithWindow(t, d, clientTLS, "\x7f\xff\xff\xff")
	proxytest.Must(t, c.Conn.(*tls.Conn).NetConn().(*net.TCPConn).SetReadBuffer(64<<10))
	<-filled
	framer := http2.NewFramer(c, c.br)
	requestIndex(t, framer, 3)
	<-asked
	before := 0
	for {
		frame, err := framer.ReadFrame()
		proxytest.Must(t, err)
		if frame.Header().StreamID == 3 {
			break
		}
		before += int(frame.Header().Length)
	}
	if before > 1<<20 {
		t.Errorf("the playlist has waited for %d bytes", before)
	}
}

package admin

import (
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

func TestWriteTimeoutEndsOnlyStalledClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		c := config()
		c.Routes = map[string]http.HandlerFunc{"GET /large": func(w http.ResponseWriter, _ *http.Request) {
			_, err := w.Write(make([]byte, 1<<20))
			ended <- err
		}}
		pipes := proxytest.NewPipeListener()
		run(t, newAdmin(Options{}, c, pipes))
		conn, err := pipes.Dial()
		proxytest.Must(t, err)
		defer conn.Close()
		_, err = io.WriteString(conn, "GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n")
		proxytest.Must(t, err)
		for range 20 {
			time.Sleep(writeTimeout - time.Second)
			_, err := io.CopyN(io.Discard, conn, 1000)
			proxytest.Must(t, err)
		}
		stalled := time.Now()
		if err := <-ended; !proxytest.TimedOut(err) || time.Since(stalled) > 2*writeTimeout {
			t.Errorf("the write ended after %v with %v, want a timeout", time.Since(stalled), err)
		}
	})
}

func TestIdleConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := proxytest.NewPipeListener()
		run(t, newAdmin(Options{}, config(), pipes))
		var conns []net.Conn
		for range maxConns + 1 {
			c, err := pipes.Dial()
			proxytest.Must(t, err)
			defer c.Close()
			conns = append(conns, c)
		}
		synctest.Wait()
		const request = "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"
		if _, err := io.WriteString(conns[0], request); err == nil {
			t.Error("the oldest connection is still open")
		}
		_, err := io.WriteString(conns[maxConns], request)
		proxytest.Must(t, err)
		_, err = conns[maxConns].Read(make([]byte, 1000))
		proxytest.Must(t, err)
	})
}

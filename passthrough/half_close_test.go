package passthrough

import (
	"net"
	"testing"

	"weir/proxy/proxytest"
)

func TestResponseIsSentAfterHalfClose(t *testing.T) {
	f := newScriptedOrigin(t)
	p, l := playOneTrack(newEdge(t, testOptions, f.url()), f, "/cam", overTCP)
	p.Send("TEARDOWN", "")
	proxytest.Must(t, p.Conn.(*net.TCPConn).CloseWrite())
	l.reply(l.request("TEARDOWN"), 200, "")
	p.WantStatus(200)
}

//go:build e2e

package node

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// echoingCamera starts an RTSP server that refuses every stream with the request's URL in its status line.
func echoingCamera(t *testing.T) (url string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	t.Cleanup(func() { l.Close() })
	serve := func(c net.Conn) {
		defer c.Close()
		for in := wire.NewReader(bufio.NewReader(c)); ; {
			m, _ := in.Next()
			req, ok := m.(*wire.Request)
			if !ok {
				return
			}
			fmt.Fprintf(c, "RTSP/1.0 404 No stream %s\r\nCSeq: %s\r\n\r\n", req.URL, req.Header.Get("CSeq"))
		}
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go serve(c)
		}
	}()
	return "rtsp://" + l.Addr().String()
}

func TestSourcePathStaysSecret(t *testing.T) {
	t.Parallel()
	path := "/s3cret/" + strings.Repeat("x", 60) // error texts are truncated within it
	camera := echoingCamera(t) + path
	core, logs := observer.New(zap.DebugLevel)
	n := harness.RunNode(t, zap.New(core), "-rtsp", "", "-splitter.udp", "", "-http", "127.0.0.1:0",
		"-admin", "127.0.0.1:0", "-source", "/door="+camera+"#probe=describe:"+path,
		"-source", "/yard="+camera+"#probe=off")
	admin := "http://" + n.Admin.Addr().String()
	get := func(url string) string { return proxytest.ReadAll(t, openURL(t, url).Body) }
	proxytest.WaitFor(t, "a failed probe", func() bool {
		return strings.Contains(get(admin+"/status.json"), "No stream")
	})
	outputs := []string{get("http://" + n.Front.HTTPAddr().String() + "/yard.ts")}
	proxytest.WaitFor(t, "a failed pull", func() bool { return logs.FilterMessage("cannot pull source").Len() > 0 })
	for _, page := range []string{"/status.json", "/api/v1/sources", "/api/v1/streams", "/api/v1/events/recent"} {
		outputs = append(outputs, get(admin+page))
	}
	for _, e := range logs.All() {
		outputs = append(outputs, fmt.Sprint(e.Message, e.ContextMap()))
	}
	for _, text := range outputs {
		if strings.Contains(text, "s3cret") {
			t.Errorf("the path is revealed: %.2000s", text)
		}
	}
}

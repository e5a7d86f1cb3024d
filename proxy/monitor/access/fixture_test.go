package access

import (
	"net/http"
	"testing"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/proxytest"
)

func cacheHit() *proxy.FastResponse {
	return &proxy.FastResponse{Header: []byte("HTTP/1.1 200 OK\r\nCache-Status: weir; hit; ttl=7\r\n\r\n")}
}

// logEachKind logs a request, a fast-path hit, an RTSP session and a refusal.
func logEachKind(t *testing.T, l *Log) {
	t.Helper()
	recorder := outcome.New(outcome.Config{Log: l.Add})
	miss, hit := outcome.NewRecord(testViewer("http")), outcome.NewRecord(testViewer("http"))
	miss.Protocol, miss.Status, miss.Bytes, miss.Cache = "HTTP/1.1", http.StatusPartialContent, 5, "miss"
	recorder.Add(&miss)
	hit.SetFastResponse(cacheHit())
	hit.Bytes = 3
	recorder.Add(&hit)
	ticket, err := recorder.Gate(proxy.Open).Admit(t.Context(), testViewer("rtsp"))
	proxytest.Must(t, err)
	ticket.Sent(1001)
	ticket.Close()
	refused := testViewer("rtsp")
	refused.Path = "/no"
	recorder.Refuse(refused, refused.Method, &proxy.Refusal{Reason: proxy.Forbidden})
}

package protocol

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"weir/proxy/proxytest"
)

// A pipeTransport passes one WebSocket handshake to a handler, and connects the two ends in memory.
type pipeTransport struct {
	*httptest.ResponseRecorder
	handler  http.Handler
	hijacked chan *http.Response // its body is the client's end
}

func (p *pipeTransport) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	client, server := net.Pipe()
	res := p.Result()
	res.Body = client
	p.hijacked <- res
	return server, bufio.NewReadWriter(bufio.NewReader(server), bufio.NewWriter(server)), nil
}

func (p *pipeTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	go p.handler.ServeHTTP(p, r.WithContext(context.WithoutCancel(r.Context())))
	return <-p.hijacked, nil
}

// dial opens /cam/live.mp4 as a WebSocket, and checks that the handshake waits for nothing.
func (e *outputEdge) dial(subprotocols ...string) *websocket.Conn {
	client := &http.Client{Transport: &pipeTransport{httptest.NewRecorder(), e.router, make(chan *http.Response)}}
	start := time.Now()
	conn, _, err := websocket.Dial(e.t.Context(), "ws://edge/cam/live.mp4",
		&websocket.DialOptions{HTTPClient: client, Subprotocols: subprotocols})
	proxytest.Must(e.t, err)
	if d := time.Since(start); d > 0 {
		e.t.Errorf("the handshake took %v", d)
	}
	return conn
}

// A browser's other players wait for a WebSocket handshake, so it must not wait for a keyframe.
func TestWebSocketIsRefusedAfterHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cause = "waiting for a keyframe of the H.264 video"
		e := startOutputs(t, sdpGoodH264, sendH264(600))
		<-time.After(12 * time.Second)
		page := e.dial("weir-player")
		_, text, err := page.Read(t.Context())
		if !strings.HasPrefix(string(text), `{"status":503,`) || !strings.Contains(string(text), cause) {
			t.Errorf("the page gets %s, %v", text, err)
		}
		if !strings.Contains(string(text), `"retry_after":"`) {
			t.Errorf("the page gets no Retry-After: %s", text)
		}
		for _, conn := range []*websocket.Conn{page, nil} {
			if conn == nil {
				conn = e.dial()
			}
			_, _, err = conn.Read(t.Context())
			if websocket.CloseStatus(err) != 4503 || !strings.Contains(err.Error(), cause) {
				t.Errorf("closed with %v, want 4503 and the cause", err)
			}
		}
	})
}

func TestWebSocketThatLeavesWhileWaitingFreesItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startOutputs(t, sdpGoodH264, sendH264(600))
		<-time.After(12 * time.Second)
		e.dial().CloseNow()
		synctest.Wait()
		if c := e.gate.Count(); c.Admits != 1 || c.Closes != 1 {
			t.Errorf("%d slots acquired and %d released, want 1 each", c.Admits, c.Closes)
		}
	})
}

func TestPageLearnsOfUnusableTrack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := startOutputs(t, sdpGoodH264+sdpAAC, sendBadTrack(1)).dial("weir-player")
		defer conn.CloseNow()
		for _, want := range []string{"video/mp4", `{"text":"the AAC audio is unusable`, `{"text":""}`} {
			kind, text, err := conn.Read(t.Context())
			for kind == websocket.MessageBinary {
				kind, text, err = conn.Read(t.Context())
			}
			if !strings.HasPrefix(string(text), want) {
				t.Fatalf("got %s, %v, want %s", text, err, want)
			}
		}
	})
}

package progressive

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/coder/websocket"

	"weir/proxy"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/diagnose"
	"weir/splitter/internal/web"
)

// playerProtocol is the WebSocket subprotocol of the player page. It adds text messages with a playerErrorNotice.
const playerProtocol = "weir-player"

// A playerErrorNotice is a message for the player page: a refusal, or else the current problem of a track.
type playerErrorNotice struct {
	Status int    `json:"status,omitempty"` // of a refusal, as in HTTP
	Text   string `json:"text"`             // the refusal's body, or the problem; "" when the problem has ended

	RetryAfter string `json:"retry_after,omitempty"` // the header of a refusal
}

// withWebSocket returns a handler that passes a websocketResponse to serve if the request asks for a WebSocket. The
// player page does, because browsers allow only six HTTP/1.1 connections per host, and each stream would occupy one.
func (s *server) withWebSocket(serve web.Handler) web.Handler {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
			return serve(w, r)
		}
		ctx, leave := context.WithCancel(r.Context())
		defer leave()
		ws := &websocketResponse{
			ResponseWriter: w, request: r.WithContext(ctx), leave: leave, timeout: s.WriteTimeout,
			isPlayer: r.Header.Get("Sec-WebSocket-Protocol") == playerProtocol,
		}
		defer ws.end(false)
		if ws.isPlayer { // it reads every refusal from a playerErrorNotice, so it need not even wait for the source
			if ws.RespondEarly(); ws.conn == nil {
				return true
			}
		}
		return serve(ws, ws.request) || ws.hasResponded
	}
}

// A websocketResponse sends the MIME type as a text message, and each fragment as a binary message.
//
// Browsers run one WebSocket handshake per host at a time (RFC 6455 §4.1), so a handshake that waited for one camera
// would hold up all others. It therefore completes before the wait. An HTTP error that is written after that becomes a
// close frame, whose code is 4000 plus the status.
type websocketResponse struct {
	http.ResponseWriter
	request  *http.Request
	leave    func() // cancels the request's context
	timeout  time.Duration
	isPlayer bool

	hasResponded bool
	conn         *websocket.Conn // nil before the handshake, or if it has failed
	status       int             // of a refusal after the handshake
	feed         *live.Feed      // set before the first fragment
	problem      string          // the last one sent
}

// RespondEarly implements web.EarlyHeaderWriter. It refuses cross-origin pages, since the request carries cookies.
func (ws *websocketResponse) RespondEarly() {
	if ws.hasResponded {
		return
	}
	ws.hasResponded = true
	public := *ws.request
	public.Host = proxy.PublicURL(ws.request, "").Host // Accept compares it with the page's origin
	options := &websocket.AcceptOptions{Subprotocols: []string{playerProtocol}}
	conn, err := websocket.Accept(ws.ResponseWriter, &public, options)
	if err != nil {
		ws.leave()
		return
	}
	ws.conn = conn
	context.AfterFunc(conn.CloseRead(ws.request.Context()), ws.leave)
}

// WriteHeader implements http.ResponseWriter.
func (ws *websocketResponse) WriteHeader(status int) {
	if ws.status = status; !ws.hasResponded {
		ws.ResponseWriter.WriteHeader(status)
	}
}

// Write implements http.ResponseWriter. body must be the whole text of a refusal.
func (ws *websocketResponse) Write(body []byte) (int, error) {
	const privateCodes, maxReason = 4000, 123 // RFC 6455 §7.4.2, §5.5
	switch {
	case !ws.hasResponded:
		return ws.ResponseWriter.Write(body)
	case ws.conn == nil:
		return 0, http.ErrHijacked
	}
	notice := playerErrorNotice{Status: ws.status, Text: string(body), RetryAfter: ws.Header().Get("Retry-After")}
	if err := ws.notify(ws.request.Context(), notice); err != nil {
		return 0, err
	}
	reason := strings.ToValidUTF8(strings.TrimSpace(string(body[:min(len(body), maxReason)])), "")
	return len(body), ws.conn.Close(websocket.StatusCode(privateCodes+ws.status), reason)
}

// notify sends a notice, if the client is the player page.
func (ws *websocketResponse) notify(ctx context.Context, n playerErrorNotice) error {
	if !ws.isPlayer {
		return nil
	}
	text, _ := json.Marshal(n) // cannot fail
	return ws.message(ctx, websocket.MessageText, text)
}

func (ws *websocketResponse) setInit(ctx context.Context, head *mp4.InitSegment) error {
	return ws.message(ctx, websocket.MessageText, []byte(head.Type))
}

func (ws *websocketResponse) write(ctx context.Context, b []byte) error {
	if problem := diagnose.MonitorOf(ws.feed).TrackProblem(); problem != ws.problem {
		ws.problem = problem
		if err := ws.notify(ctx, playerErrorNotice{Text: problem}); err != nil {
			return err
		}
	}
	return ws.message(ctx, websocket.MessageBinary, b)
}

func (ws *websocketResponse) message(ctx context.Context, kind websocket.MessageType, b []byte) error {
	if ws.conn == nil {
		return http.ErrHijacked
	}
	ctx, cancel := context.WithTimeout(ctx, ws.timeout)
	defer cancel()
	return ws.conn.Write(ctx, kind, b)
}

func (ws *websocketResponse) end(bool) {
	if ws.conn != nil {
		ws.conn.CloseNow() //nolint:errcheck // the client may have left
	}
}

package rtsp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

func asTimeout(err error, ne *net.Error) bool { return errors.As(err, ne) && (*ne).Timeout() }

// A refused request gets an error response, and the connection stays open.
func TestRefusedRequests(t *testing.T) {
	f := func(request string, code int, headers ...string) {
		t.Helper()
		d := connectedClient(t)
		res := d.roundTrip(request)
		if res.Code != code || res.Header.Get("Server") != "Weir" {
			t.Errorf("%q got %q", request, res.Raw)
		}
		for _, want := range headers {
			if !strings.Contains(string(res.Raw), want+"\r\n") {
				t.Errorf("%q got %q, want %s", request, res.Raw, want)
			}
		}
		if res := d.roundTrip(numberedRequest(99, "DESCRIBE", cam)); res.Code != 200 || res.Header.Get("CSeq") != "99" {
			t.Errorf("DESCRIBE after %q got %q", request, res.Raw)
		}
	}
	f(formatRequest("DESCRIBE", cam), 400)
	f(formatRequest("PLAY", cam, "Session: 1"), 400)
	f(formatRequest("DESCRIBE", cam, "CSeq: 2", "Require: play.scale"), 551, "CSeq: 2", "Unsupported: play.scale")
	f(formatRequest("SETUP", cam+"/trackID=0", "CSeq: 2", "Proxy-Require: gates"), 551, "Unsupported: gates")
	f(formatRequest("PLAY", cam, "CSeq: 2", "require: play.basic"), 551, "Unsupported: play.basic")
	f(formatRequest("PLAY", cam, "CSeq: 2", "Require: a, b", "Proxy-Require: c"), 551, "Unsupported: a, b, c")
	f(formatRequest("DESCRIBE", "rtsp://edge/a%2fb", "CSeq: 2"), 400)
	f(formatRequest("DESCRIBE", "rtsp://edge/../cam", "CSeq: 2"), 400)
	f(formatRequest("SETUP", "rtsp://edge/%00/trackID=0", "CSeq: 2"), 400)
	f(formatRequest("DESCRIBE", "rtsp://[edge/cam", "CSeq: 2"), 400)
	f(formatRequest("ANNOUNCE", cam, "CSeq: 2"), 405, "Allow: "+proxy.RTSPMethods)
	f(formatRequest("RECORD", cam, "CSeq: 2"), 405, "Allow: "+proxy.RTSPMethods)
	f(formatRequest("DESCRIBE", cam, "CSeq: 2", "Accept: text/html"), 406)
	f(formatRequest("DESCRIBE", cam, "CSeq: 2", "Accept: application/sdp;q=0, text/html"), 406)
	for _, size := range []string{"0", "-1", "1.5", "x", ""} {
		f(formatRequest("SETUP", cam+"/trackID=0", "CSeq: 2", overTCP, "Blocksize: "+size), 416)
	}
}

// Headers that request the default, or that a server may ignore, cause no error.
func TestOptionalHeadersAreAccepted(t *testing.T) {
	d := connectedClient(t)
	for n, accept := range []string{
		"application/sdp", "", "*/*", "application/*;q=0.5", "application/rtsl, Application/SDP;level=-2",
		"nonsense;;=",
	} {
		if res := d.roundTrip(numberedRequest(n, "DESCRIBE", cam, "Accept: "+accept)); res.Code != 200 {
			t.Errorf("Accept: %s: got %d", accept, res.Code)
		}
	}
	res := d.roundTrip(numberedRequest(10, "SETUP", cam+"/trackID=0", overTCP, "Blocksize: 1400"))
	session := "Session: " + res.Header.Get("Session")
	if res = d.roundTrip(numberedRequest(11, "PLAY", cam, session, "Speed: 2.0", "Scale: 4", "Range: npt=now-",
		"Blocksize: 512")); res.Code != 200 ||
		res.Header.Get("Speed") != "1.0" || res.Header.Get("Scale") != "1.0" || res.Header.Get("Range") != "npt=now-" ||
		res.Header.Get("RTP-Info") != "url="+cam+"/trackID=0;seq=7;rtptime=9" {
		t.Errorf("PLAY got %q", res.Raw)
	}
}

// Admission control checks a connection again only when the path changes.
func TestEachPathIsAuthorized(t *testing.T) {
	d := connectedClient(t)
	f := func(request string, code, checks int) {
		t.Helper()
		if res := d.roundTrip(request); res.Code != code || d.gate.Count().Checks != checks {
			t.Errorf("%q: got %d after %d admission checks, want %d and %d", request, res.Code,
				d.gate.Count().Checks, code, checks)
		}
	}
	d.backend.streams["/second"] = d.backend.streams["/cam"]
	f(numberedRequest(1, "DESCRIBE", cam), 200, 0) // package front has checked this path
	f(numberedRequest(2, "SETUP", cam+"/trackID=1", overTCP), 200, 0)
	f(numberedRequest(3, "DESCRIBE", cam+"/"), 200, 0)
	f(numberedRequest(4, "DESCRIBE", "rtsp://edge/second"), 200, 1)
	f(numberedRequest(5, "SETUP", "rtsp://edge/second/trackID=0", "Transport: RTP/AVP/TCP"), 200, 1)
	d.gate.RefuseCheck = &proxy.Refusal{Reason: proxy.Forbidden}
	asked := d.backend.described.Load()
	f(numberedRequest(6, "DESCRIBE", "rtsp://edge/other"), 403, 2)
	f(numberedRequest(7, "GET_PARAMETER", cam), 200, 2)
	if n := d.backend.described.Load(); n != asked {
		t.Errorf("the backend was called %d times for a refused request", n-asked)
	}
}

// A client that keeps sending wrong credentials or bad requests gets maxFailures responses, and is then disconnected.
func TestRepeatedFailuresCloseConnection(t *testing.T) {
	t.Parallel()
	f := func(reason proxy.Reason, code int, url string, want int) {
		t.Helper()
		d := connectedClient(t)
		d.gate.RefuseCheck = &proxy.Refusal{Reason: reason}
		for n := range 100 {
			res := d.roundTrip(numberedRequest(n, "DESCRIBE", url, fmt.Sprint("Authorization: Basic ", n)))
			if res.Code == 0 && n == want {
				return
			}
			if res.Code != code || res.Header.Get("CSeq") != fmt.Sprint(n) {
				t.Fatalf("%s: request %d got %q", reason, n, res.Raw)
			}
		}
		t.Errorf("%s: more than %d responses", reason, want)
	}
	f(proxy.Unauthorized, 401, "rtsp://edge/other", maxFailures)
	f(proxy.Forbidden, 403, "rtsp://edge/other", maxFailures)
	f("", 400, "rtsp://edge/../other", maxFailures)
}

// A rate-limited request does not count toward maxFailures.
func TestRateLimitIsNotCountedAsFailure(t *testing.T) {
	d := connectedClient(t)
	d.gate.RefuseCheck = &proxy.Refusal{Reason: proxy.TooFast}
	for range 3 * maxFailures {
		if res := d.roundTrip(numberedRequest(2, "DESCRIBE", "rtsp://edge/other")); res.Code != 503 {
			t.Fatalf("got %d", res.Code)
		}
	}
	if res := d.roundTrip(numberedRequest(3, "GET_PARAMETER", cam)); res.Code != 200 {
		t.Errorf("got %d", res.Code)
	}
}

// Malformed requests are reported to admission control. Well-formed requests that are refused are not.
func TestMalformedRequestsAreReported(t *testing.T) {
	t.Parallel()
	f := func(request string, want int) {
		t.Helper()
		d := connectedClient(t)
		d.gate.RefuseCheck = &proxy.Refusal{Reason: proxy.Unauthorized}
		d.roundTrip(request)
		if n := d.gate.Count().Offences; n != want {
			t.Errorf("%q: %d offences, want %d", request, n, want)
		}
	}
	f("nonsense\r\n\r\n", 1)
	f(formatRequest("DESCRIBE", cam), 1)
	f(formatRequest("DESCRIBE", "rtsp://edge/../cam", "CSeq: 2"), 1)
	f(formatRequest("DESCRIBE", "rtsp://edge/other", "CSeq: 2"), 0) // counted by Check
	f(formatRequest("DESCRIBE", cam, "CSeq: 2", "Require: x"), 0)
	f(formatRequest("PLAY", cam, "CSeq: 2", "Session: 1"), 0)
}

// A protocol violation gets an error response and closes the connection.
func TestMalformedRequests(t *testing.T) {
	t.Parallel()
	f := func(bytes string, code int) {
		t.Helper()
		d := connectedClient(t)
		if res := d.roundTrip(bytes); res.Code != code {
			t.Errorf("%q got %d, want %d", bytes, res.Code, code)
		}
		if res := d.roundTrip(formatRequest("DESCRIBE", cam, "CSeq: 2")); res.Code != 0 {
			t.Errorf("after %q: got %q, want a closed connection", bytes, res.Raw)
		}
	}
	f("nonsense\r\n\r\n", 400)
	f("DESCRIBE rtsp://edge/cam RTSP/2.0\r\nCSeq: 2\r\n\r\n", 505)
	f(formatRequest("PLAY", cam, "CSeq: 2", "Content-Length: 4", "Content-Length: 5"), 400)
}

// The server closes the connection without a response if the input ends in the middle of a message.
func TestTruncatedInput(t *testing.T) {
	t.Parallel()
	for _, rest := range []string{
		"", "\r\n", "$", "$\x00\x01\x00abc", "GET_PARAMETER",
		formatRequest("GET_PARAMETER", cam, "CSeq: 1", "Content-Length: 9") + "abc",
	} {
		d := connectedClient(t)
		io.WriteString(d.client, rest)       //nolint:errcheck // the read reports it
		d.client.(*net.TCPConn).CloseWrite() //nolint:errcheck // the next read reports it
		if res := d.readResponse(); res.Code != 0 {
			t.Errorf("after %q: got %q, want a closed connection", rest, res.Raw)
		}
	}
}

// Each refused or malformed request causes one debug log entry, which contains no credentials.
func TestFailuresAreLoggedOnceWithoutSecrets(t *testing.T) {
	f := func(request, message string) {
		t.Helper()
		core, lines := observer.New(zap.DebugLevel)
		d := newTestClient(t, zap.New(core), formatRequest("OPTIONS", cam, "CSeq: 1"))
		d.readResponse()
		d.roundTrip(request)
		all := lines.All()
		if len(all) != 1 || all[0].Message != message || all[0].Level != zap.DebugLevel ||
			strings.Contains(fmt.Sprint(all[0].ContextMap()), "secret") {
			t.Errorf("%q: the log has %v", request, all)
		}
	}
	f("secret secret secret\r\n\r\n", "malformed request")
	f("RTSP/1.0 secret\r\n\r\n", "malformed request")
	f(formatRequest("PLAY", cam, "CSeq: 2", "Content-Length: secret"), "malformed request")
	f(formatRequest("DESCRIBE", "rtsp://u:secret@edge/../x?token=secret", "CSeq: 2"), "request refused")
	f(formatRequest("DESCRIBE", "rtsp://edge:secret/cam", "CSeq: 2"), "request refused")
	f(formatRequest("PLAY", cam, "CSeq: 2", "Session: secret"), "request refused")
	f(formatRequest("SETUP", cam+"/trackID=0", "CSeq: 2", "Transport: RTP/AVP;client_port=secret"), "request refused")
	f(formatRequest("SETUP", cam+"/trackID=0?secret", "CSeq: 2", "Authorization: secret"), "request refused")
}

// Interleaved frames go to the ResponseWriter, and stray responses are ignored. Neither gets a response.
func TestFramesAndResponsesBetweenRequests(t *testing.T) {
	d := connectedClient(t)
	if res := d.roundTrip("$\x01\x00\x04abcdRTSP/1.0 200 OK\r\nCSeq: 7\r\n\r\n$\x00\x00\x00\r\n\r\n" +
		formatRequest("GET_PARAMETER", cam, "CSeq: 2")); res.Code != 200 || res.Header.Get("CSeq") != "2" {
		t.Errorf("got %q first", res.Raw)
	}
	if n := d.out.frames.Load(); n != 2 {
		t.Errorf("%d frames, want 2", n)
	}
	d.client.(*net.TCPConn).CloseWrite() //nolint:errcheck // the read reports it
	if res := d.readResponse(); res.Code != 0 {
		t.Errorf("got %q, want a closed connection", res.Raw)
	}
}

// A path that another mode serves closes the connection, so that the player reconnects.
func TestPathOfOtherModeClosesConnection(t *testing.T) {
	d := connectedClient(t)
	if res := d.roundTrip(formatRequest("DESCRIBE", "rtsp://edge/movie", "CSeq: 2")); res.Code != 0 {
		t.Errorf("a path of another mode gets %q", res.Raw)
	}
}

// A request may span several reads, and one read may hold several requests.
func TestFragmentedAndPipelinedRequests(t *testing.T) {
	d := connectedClient(t)
	text := []byte(formatRequest("GET_PARAMETER", cam, "CSeq: 1", "X-Long: "+strings.Repeat("x", 300)))
	for len(text) > 0 {
		n := min(7, len(text))
		d.client.Write(text[:n]) //nolint:errcheck // the response shows it
		text = text[n:]
	}
	if res := d.readResponse(); res.Code != 200 {
		t.Errorf("got %d", res.Code)
	}
	d.client.Write([]byte(numberedRequest(2, "OPTIONS", cam) + numberedRequest(3, "DESCRIBE", cam) + numberedRequest(4,
		"OPTIONS", cam))) //nolint:errcheck // the next read reports it
	for _, want := range []string{"2", "3", "4"} {
		if res := d.readResponse(); res.Code != 200 || res.Header.Get("CSeq") != want {
			t.Errorf("got %q, want CSeq %s", res.Raw, want)
		}
	}
}

// Responses have one canonical form, however the request is spelled.
func TestResponsesAreNormalized(t *testing.T) {
	f := func(request, header, want string) {
		t.Helper()
		d := newTestClient(t, zap.NewNop(), request)
		if res := d.readResponse(); res.Code != 200 || res.Header.Get(header) != want {
			t.Errorf("%.200q gets %q, want %s: %s", request, res.Raw, header, want)
		}
	}
	long := "X-Long: " + strings.Repeat("x", 3000)
	f(formatRequest("OPTIONS", "*", "cseq:  7 ", long), "CSeq", "7")
	f(formatRequest("DESCRIBE", cam+"?token=secret", "CSeq: 1", "User-Agent: GStreamer/1.24"), "Content-Base", cam+"/")
	f(formatRequest("DESCRIBE", "rtsp://edge//cam/./?"+strings.Repeat("x", 3000), "CSeq: 1"), "Content-Base",
		"rtsp://edge//cam/./")
	f(formatRequest("SETUP", cam+"/trackID=1", "CSeq: 1", "User-Agent: GStreamer/1.24",
		"Transport: RTP/AVP/TCP;unicast", "Content-Length: 3")+"abc",
		"Transport", "RTP/AVP/TCP;unicast;interleaved=0-1;ssrc=00000001")
	f(formatRequest("SETUP", cam+"?token=x/trackID=0", "CSeq: 1", "Transport: RTP/SAVP;unicast",
		"transport: RTP/AVP/TCP;source=evil.example;interleaved=8"),
		"Transport", "RTP/AVP/TCP;unicast;interleaved=8-9;ssrc=00000000")
}

// A Reader returns its buffer to the pool when no input is pending.
func TestIdleReaderHasNoBuffer(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	r := NewReader(far)
	go near.Write([]byte(numberedRequest(1, "OPTIONS", cam) + numberedRequest(2, "OPTIONS", cam) +
		"$\x00\x00\x01x")) //nolint:errcheck // Next reports it
	for n := range 3 {
		m, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		if req, ok := m.(*wire.Request); ok != (n < 2) || ok && req.Header.Get("CSeq") != fmt.Sprint(n+1) {
			t.Errorf("message %d: %+v", n, m)
		}
	}
	go near.Close()
	if _, err := r.Next(); err == nil || r.pooled != nil {
		t.Errorf("at the end %v, a buffer %v", err, r.pooled)
	}
}

// A typical request takes one Read, even if that also returns io.EOF, as a TLS connection may.
func TestSmallRequestTakesOneRead(t *testing.T) {
	from := &countingReader{Reader: iotest.DataErrReader(strings.NewReader(numberedRequest(1, "OPTIONS", cam,
		"User-Agent: a player")))}
	r := NewReader(from)
	if _, err := r.Next(); err != nil || from.n != 1 {
		t.Errorf("%v after %d reads", err, from.n)
	}
	if _, err := r.Next(); err != io.EOF {
		t.Errorf("at the end %v", err)
	}
}

// A countingReader counts calls of Read.
type countingReader struct {
	io.Reader
	n int
}

func (r *countingReader) Read(b []byte) (int, error) {
	r.n++
	return r.Reader.Read(b)
}

// bufferedWriter holds responses back until Finish, as an asynchronous writer under TLS may.
type bufferedWriter struct {
	connWriter
	pending bytes.Buffer
}

func (w *bufferedWriter) Write(b []byte) (int, error) { return w.pending.Write(b) }
func (w *bufferedWriter) Finish()                     { _, _ = w.pending.WriteTo(w.Conn) }

func TestLastResponseIsSentBeforeClose(t *testing.T) {
	for name, last := range map[string]string{
		"half-close":        "",
		"truncated request": "GET_PARA",
		"another mode":      numberedRequest(2, "DESCRIBE", "rtsp://edge/movie"),
	} {
		d := connectedClient(t)
		client, rc := proxytest.RTSPConn(t, numberedRequest(1, "DESCRIBE", cam))
		io.WriteString(client, last) //nolint:errcheck // the read reports it
		proxytest.Must(t, client.(*net.TCPConn).CloseWrite())
		d.server.NewConn(rc, &bufferedWriter{connWriter: connWriter{Conn: rc}}).Serve(t.Context())
		if got := proxytest.ReadAll(t, client); !strings.HasPrefix(got, "RTSP/1.0 200") {
			t.Errorf("%s: received %q, want the response to DESCRIBE", name, got)
		}
	}
}

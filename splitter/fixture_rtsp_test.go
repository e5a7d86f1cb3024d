package splitter_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// formatRequest returns an RTSP request with the given header lines.
func formatRequest(method, url string, header ...string) string {
	return method + " " + url + " RTSP/1.0\r\n" + strings.Join(append(header, "", ""), "\r\n")
}

// readResponses reads n responses, each as its status, headers and body. If the connection ends first, the last element
// is "end: " and the error.
func readResponses(r io.Reader, n int) (got []string) {
	wr := wire.NewReader(bufio.NewReader(r))
	for len(got) < n {
		m, err := wr.Next()
		if err != nil {
			return append(got, "end: "+err.Error())
		}
		if res, ok := m.(*wire.Response); ok {
			s := fmt.Sprintf("%d %s\n", res.Code, res.Phrase)
			for _, f := range res.Header {
				s += f.Name + ": " + f.Value + "\n"
			}
			got = append(got, s+string(res.Body))
		}
	}
	return got
}

// countFrames reads n messages, and counts the interleaved frames by channel. others lists the channels of all frames
// that are not on channel 6 or 7.
func countFrames(wr *wire.Reader, n int) (frames map[byte]int, others []byte) {
	frames = map[byte]int{}
	for range n {
		m, err := wr.Next()
		if err != nil {
			break
		}
		if f, ok := m.(*wire.Frame); ok {
			frames[f.Channel]++
			if f.Channel != 6 && f.Channel != 7 {
				others = append(others, f.Channel)
			}
		}
	}
	return frames, others
}

// A rawClient sends RTSP requests with arbitrary header lines over one connection.
type rawClient struct{ *proxytest.Player }

func dialRaw(t testing.TB, e *edge) rawClient {
	t.Helper()
	return rawClient{proxytest.Dial(t, e.url)}
}

// roundTrip sends a request and returns the response. Its Code is 0 if the connection has closed.
func (c rawClient) roundTrip(method, url string, header ...string) *wire.Response {
	c.send(method, url, header...)
	res, err := c.TryReadResponse()
	if err != nil {
		return &wire.Response{}
	}
	return res
}

// send writes a request. A closed connection shows at the next read.
func (c rawClient) send(method, url string, header ...string) {
	c.CSeq++
	c.Conn.SetDeadline(time.Now().Add(
		proxytest.Timeout)) //nolint:errcheck // the read reports it
	c.Conn.Write([]byte(formatRequest(method, url,
		append([]string{fmt.Sprint("CSeq: ", c.CSeq)}, header...)...))) //nolint:errcheck // the read reports it
}

// sessionHeader returns the Session header line for the session of a response.
func sessionHeader(res *wire.Response) string {
	id, _, _ := strings.Cut(res.Header.Get("Session"), ";")
	return "Session: " + id
}

const (
	overTCP       = "Transport: RTP/AVP/TCP;unicast;interleaved=0-1"
	overMulticast = "Transport: RTP/AVP;multicast"
)

// overUDP returns a Transport header line for port and port+1. Tests that read no media choose ports below the
// ephemeral range, so that it reaches no other test's socket.
func overUDP(port int) string {
	return fmt.Sprintf("Transport: RTP/AVP;unicast;client_port=%d-%d", port, port+1)
}

// sendRaw writes requests to a new connection, and returns up to n responses in the format of readResponses.
func sendRaw(t testing.TB, e *edge, n int, requests ...string) []string {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(e.url, "rtsp://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck
	io.WriteString(c, strings.Join(requests, ""))    //nolint:errcheck
	return readResponses(c, n)
}

// listenUDPPair binds an even port and the next until the test ends. It returns the RTCP socket and the RTP port.
func listenUDPPair(t testing.TB) (rtcp *net.UDPConn, rtp int) {
	t.Helper()
	for range 100 {
		a, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		port := a.LocalAddr().(*net.UDPAddr).Port
		b, err := net.ListenPacket("udp4", fmt.Sprintf("127.0.0.1:%d", port+1))
		if err != nil || port%2 == 1 {
			a.Close()
			if err == nil {
				b.Close()
			}
			continue
		}
		t.Cleanup(func() { a.Close(); b.Close() })
		return b.(*net.UDPConn), port
	}
	t.Fatal("no free UDP port pair")
	return nil, 0
}

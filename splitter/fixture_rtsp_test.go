package splitter_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/wire"
)

// request is an RTSP request in text.
func formatRequest(method, url string, header ...string) string {
	return method + " " + url + " RTSP/1.0\r\n" + strings.Join(append(header, "", ""), "\r\n")
}

// answers reads n answers, fewer if the connection ends: "200 OK" and the fields.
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

// channels reads n frames and counts them by RTP channel; others are channels
// above 7.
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

// smallBuffers makes a socket that takes little; loopback takes a lot otherwise.
func smallBuffers(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 4096)   //nolint:errcheck
		syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1448) //nolint:errcheck
	})
}

// A talker says over one connection what no player would, in whole lines of a header.
type rawClient struct{ *proxytest.Player }

func dialRaw(t testing.TB, e *edge) rawClient {
	t.Helper()
	return rawClient{proxytest.Dial(t, e.url)}
}

// ask returns the answer; one of code 0 if the connection has ended instead.
func (c rawClient) roundTrip(method, url string, header ...string) *wire.Response {
	c.send(method, url, header...)
	res, err := c.TryReadResponse()
	if err != nil {
		return &wire.Response{}
	}
	return res
}

// say sends a request. That the connection has ended shows at the next read.
func (c rawClient) send(method, url string, header ...string) {
	c.CSeq++
	c.Conn.SetDeadline(time.Now().Add(proxytest.Timeout))                                                          //nolint:errcheck // the read says it
	c.Conn.Write([]byte(formatRequest(method, url, append([]string{fmt.Sprint("CSeq: ", c.CSeq)}, header...)...))) //nolint:errcheck // likewise
}

// sessionID is the field that names an answer's session.
func sessionHeader(res *wire.Response) string {
	id, _, _ := strings.Cut(res.Header.Get("Session"), ";")
	return "Session: " + id
}

const (
	overTCP       = "Transport: RTP/AVP/TCP;unicast;interleaved=0-1"
	overMulticast = "Transport: RTP/AVP;multicast"
)

// overUDP asks for ports. Tests name some below those that systems give to sockets by
// themselves: what is sent there reaches nobody.
func overUDP(port int) string {
	return fmt.Sprintf("Transport: RTP/AVP;unicast;client_port=%d-%d", port, port+1)
}

// ask sends raw requests on a connection of its own and returns the answers, in
// text, until the connection closes or n have come.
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

// udpPair binds an RTCP port whose lower neighbour is free, and returns the lower.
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
	t.Fatal("no free pair of ports")
	return nil, 0
}

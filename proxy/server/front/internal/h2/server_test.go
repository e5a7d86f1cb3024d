package h2

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"weir/proxy/proxytest"
)

// Handlers see the same requests as with net/http, and its client gets the same responses.
func TestHandlersWorkAsWithNetHTTP(t *testing.T) {
	f := func(name string, handler http.HandlerFunc) {
		t.Run(name, func(t *testing.T) {
			oracle := httptest.NewUnstartedServer(handler)
			oracle.EnableHTTP2 = true
			oracle.StartTLS()
			defer oracle.Close()
			own := startServer(t, handler).goClient()
			for _, method := range []string{"GET", "HEAD", "POST"} {
				want, got := exchange(oracle.Client(), method, oracle.URL), exchange(own, method, "https://edge")
				if got != want {
					t.Errorf("%s\n got %.900s\nwant %.900s", method, got, want)
				}
			}
		})
	}
	f("request", func(w http.ResponseWriter, r *http.Request) {
		declared := fmt.Sprint(r.Trailer)
		n, err := io.Copy(io.Discard, r.Body)
		fmt.Fprintln(w, r.Proto, r.Host, r.URL, r.RequestURI, r.Header, r.ContentLength, r.TLS != nil)
		fmt.Fprintln(w, n, err, declared, r.Trailer)
	})
	f("nothing", func(http.ResponseWriter, *http.Request) {})
	f("sniffed", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") })
	f("long", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "300010")
		w.Write(zeros[:10])
		w.Write(zeros[:300000])
	})
	f("no content", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204); w.Write(zeros[:1]) })
	f("fields", func(w http.ResponseWriter, _ *http.Request) {
		h := w.Header()
		h["Date"], h["Content-Type"], h["Two"] = nil, nil, []string{"a", "b"}
		h["Bad Name"], h["Bad-Value"] = []string{"a"}, []string{"a\r\nb: c"}
		h.Set("Transfer-Encoding", "chunked")
		h.Set("Large", strings.Repeat("x", 3*maxFrameSize))
		w.WriteHeader(http.StatusTeapot)
		h.Set("Late", "a")
		io.WriteString(w, "tea")
	})
	f("trailers", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trailer", "a, Unused")
		io.WriteString(w, "body")
		w.(http.Flusher).Flush()
		w.Header().Set("A", "1")
		w.Header().Set(http.TrailerPrefix+"B", "2")
	})
	f("interim", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Link", "</a>")
		w.Header().Set("Content-Length", "2")
		w.WriteHeader(http.StatusEarlyHints)
		io.WriteString(w, "ok")
	})
	f("abort", func(w http.ResponseWriter, _ *http.Request) {
		w.Write(zeros[:10000])
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})
}

// exchange describes the response to a request. A POST has a body beyond the windows, and a trailer.
func exchange(c *http.Client, method, base string) string {
	var b strings.Builder
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
		Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
			fmt.Fprintln(&b, code, h)
			return nil
		},
	})
	req, _ := http.NewRequestWithContext(ctx, method, base+"/a%2Fb?c=d", nil)
	req.Host, req.Header = "edge", http.Header{"Cookie": {"a=b; c=d"}, "X-Two": {"a", "b"}}
	if method == "POST" {
		req.Body, req.Trailer = io.NopCloser(strings.NewReader(string(zeros))), http.Header{"Sum": {"1"}}
		req.Header.Set("Expect", "100-continue")
	}
	res, err := c.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	dates := len(res.Header["Date"])
	delete(res.Header, "Date")
	fmt.Fprintf(&b, "%d %d %v %v %v %q", res.StatusCode, dates, res.Header, res.Trailer, err != nil, body)
	return b.String()
}

// Viewers share the pieces of a ready response.
func TestRespond(t *testing.T) {
	viewer := startServer(t, nil).goClient()
	for range 2 {
		res, err := viewer.Get("https://edge/ready")
		proxytest.Must(t, err)
		header, body := fmt.Sprint(res.StatusCode, res.Header), proxytest.ReadAll(t, res.Body)
		if header != `206 map[Content-Length:[100002] Etag:["a:b"]]` || body != "a"+string(zeros[:100000])+"z" {
			t.Errorf("%s, %d bytes", header, len(body))
		}
	}
}

func TestIncompleteResponsesAreReset(t *testing.T) {
	s := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "10000")
		w.Write(zeros[:9999])
		switch r.URL.Path {
		case "/panic":
			panic("bug")
		case "/long":
			w.Write(zeros[:2])
		case "/late":
			w.Write(zeros[:1])
			panic(http.ErrAbortHandler)
		}
	})
	c := s.dial(Config{}).greet(defaultWindow).read()
	for _, path := range []string{"/short", "/panic", "/long", "/late"} {
		c.wantReset(c.get(path), http2.ErrCodeInternal)
	}
	if n := s.panics.Swap(0); n != 1 {
		t.Errorf("%d panics were reported", n)
	}
}

// Flush sends all that was written, and a reset by the client cancels the handler.
func TestFlushAndCancel(t *testing.T) {
	canceled := make(chan struct{})
	c := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "10000")
		w.Write(zeros[:10000])
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		close(canceled)
	}).dial(Config{}).greet(defaultWindow).read()
	id := c.get("/")
	c.await("the body", func(t *transcript) bool { return t.replies[id].size == 10000 })
	c.WriteRSTStream(id, http2.ErrCodeCancel)
	<-canceled
}

func TestReadDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startServer(t, func(w http.ResponseWriter, r *http.Request) {
			start := time.Now()
			http.NewResponseController(w).SetReadDeadline(start.Add(time.Second))
			body, err := io.ReadAll(r.Body)
			if len(body) != 3 || !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != time.Second {
				t.Errorf("read %d bytes in %v: %v", len(body), time.Since(start), err)
			}
		}).pipe(Config{}).greet(0)
		id := c.request("POST", "/", false)
		c.upload(id, 3)
		c.wantBody(id, 0)
	})
}

// stalledPipe returns a client that has sent its preface, and does not read yet. Every write to it blocks.
func (s *testServer) stalledPipe() *client {
	near, far := net.Pipe()
	return newClient(s.t, near, s.serve(far, nil, Config{})).greet(maxWindow)
}

// Behind a full socket, a playlist waits for neither the end of a download nor a round of all downloads.
func TestPlaylistPassesDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startServer(t, nil).stalledPipe()
		c.get("/stuck")
		const downloads = 20
		for range downloads {
			c.get("/1000000")
		}
		synctest.Wait()
		framer := http2.NewFramer(nil, c.conn)
		sizes := map[uint32]int{}
		for total := 0; total < 3*downloads*maxTurn; {
			frame, err := framer.ReadFrame()
			proxytest.Must(t, err)
			if data, ok := frame.(*http2.DataFrame); ok {
				sizes[data.StreamID] += len(data.Data())
				total += len(data.Data())
			}
			synctest.Wait()
		}
		for id := uint32(3); id < c.nextID; id += 2 {
			if sizes[id] < 2*maxTurn || sizes[id] > 4*maxTurn {
				t.Errorf("stream %d has got %d bytes in three rounds", id, sizes[id])
			}
		}
		playlist := c.get("/500")
		synctest.Wait()
		c.read().wantBody(playlist, 500)
		c.inspect(func(got *transcript) bool {
			if before := slices.Index(got.data, playlist); before > 8 {
				t.Errorf("the playlist has waited for %d frames", before)
			}
			return true
		})
	})
}

// A download leaves a share of the connection's window to others.
func TestConnectionWindowIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startServer(t, nil).pipe(Config{})
		io.WriteString(c.conn, http2.ClientPreface)
		c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: maxWindow})
		c.get("/endless")
		synctest.Wait()
		playlist := c.get("/500")
		for range 2 {
			synctest.Wait()
			c.WriteWindowUpdate(0, 1000)
		}
		c.wantBody(playlist, 500)
	})
}

func TestDrainLosesNoRequest(t *testing.T) {
	f := func(name string, answersPing bool, want time.Duration) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startServer(t, nil)
				c := s.pipe(Config{}).greet(10)
				paused := c.get("/20")
				c.awaitHeader(paused)
				start := time.Now()
				s.Drain()
				c.await("PING", func(t *transcript) bool { return len(t.pings) == 1 })
				crossing := c.get("/10")
				if answersPing {
					c.WritePing(true, drainPing)
				}
				c.await("two GOAWAYs", func(t *transcript) bool {
					return slices.Equal(t.goAways, []goAway{{lastID: maxStreamID}, {lastID: crossing}})
				})
				if took := time.Since(start); took != want {
					t.Errorf("the last GOAWAY came after %v", took)
				}
				c.wantBody(crossing, 10)
				c.wantReset(c.get("/10"), http2.ErrCodeRefusedStream)
				<-time.After(time.Minute)
				c.WriteWindowUpdate(paused, 10)
				c.wantBody(paused, 20)
				c.awaitResult()
			})
		})
	}
	f("with an answer", true, 0)
	f("without one", false, phaseTimeout)
}

// A client may not retry if a connection ends before its first request.
func TestDrainAwaitsFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, nil)
		s.Drain()
		c, silent := s.pipe(Config{}).greet(10), s.pipe(Config{}).greet(10)
		<-time.After(phaseTimeout / 2)
		if c.hasGoAway() {
			t.Error("GOAWAY before the first request")
		}
		c.wantBody(c.get("/10"), 10)
		c.awaitResult()
		silent.awaitResult()
	})
}

// Java's HttpClient fails its downloads at any GOAWAY.
func TestHandOverPostponesGoAway(t *testing.T) {
	f := func(name string, isNew bool, cause func(s *testServer, c *client, download uint32)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startServer(t, nil)
				c := s.pipe(Config{}).greet(10)
				if isNew {
					s.HandOver()
				}
				download := c.get("/20")
				c.awaitHeader(download)
				s.HandOver()
				<-time.After(time.Minute)
				if c.hasGoAway() {
					t.Fatal("GOAWAY during the download")
				}
				cause(s, c, download)
				synctest.Wait()
				if !c.hasGoAway() {
					t.Fatal("no GOAWAY")
				}
				c.WriteWindowUpdate(download, 10)
				c.wantBody(download, 20)
				c.awaitResult()
			})
		})
	}
	finish := func(_ *testServer, c *client, download uint32) { c.WriteWindowUpdate(download, 10) }
	f("until the end of the download", false, finish)
	f("until the end of the first request", true, finish)
	request := func(c *client, userAgent string, pause time.Duration) (hasGoAway bool) {
		c.wantBody(c.request("GET", "/10", true, "user-agent", userAgent), 10)
		<-time.After(pause)
		synctest.Wait()
		return c.hasGoAway()
	}
	f("until a pause after the next requests", false, func(_ *testServer, c *client, _ uint32) {
		for range 3 {
			if request(c, "Chrome", pauseDelay-time.Millisecond) {
				t.Error("GOAWAY within a burst of requests")
			}
		}
		<-time.After(time.Millisecond)
	})
	f("for a second if the requests never pause", false, func(_ *testServer, c *client, _ uint32) {
		for range 20 {
			request(c, "HAProxy", phaseTimeout/20)
		}
	})
	f("until the end of the download, whatever Java requests", false, func(s *testServer, c *client, download uint32) {
		if request(c, "Java-http-client/17.0.15", time.Minute) {
			t.Error("GOAWAY during the download")
		}
		finish(s, c, download)
	})
	f("until a drain", false, func(s *testServer, _ *client, _ uint32) { s.Drain() })
}

func TestHandOverEndsIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, nil)
		idle, silent := s.pipe(Config{}).greet(10), s.pipe(Config{}).greet(10)
		idle.wantBody(idle.get("/10"), 10)
		s.HandOver()
		synctest.Wait()
		if !idle.hasGoAway() || silent.hasGoAway() {
			t.Errorf("GOAWAY after a request: %v; before the first: %v", idle.hasGoAway(), silent.hasGoAway())
		}
		idle.awaitResult()
		silent.awaitResult()
	})
}

// At the end of TLS, Node drops what its program has not read.
func TestEndOfTLSWaitsForTheClient(t *testing.T) {
	serverTLS := &tls.Config{Certificates: []tls.Certificate{proxytest.Certificate(t)}}
	f := func(name string, idle, closeAfter, want time.Duration) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startServer(t, nil)
				near, far := net.Pipe()
				secure := tls.Client(near, &tls.Config{InsecureSkipVerify: true})
				c := newClient(t, secure, s.serve(far, serverTLS, Config{})).read().greet(10)
				c.wantBody(c.get("/10"), 10)
				<-time.After(idle)
				start := time.Now()
				s.Drain()
				c.await("PING", func(t *transcript) bool { return len(t.pings) == 1 })
				c.WritePing(true, drainPing)
				defer time.AfterFunc(closeAfter, func() { near.Close() }).Stop()
				c.await("the end", func(t *transcript) bool { return t.isClosed })
				c.awaitResult()
				if took := time.Since(start); took != want {
					t.Errorf("the connection has ended after %v, want %v", took, want)
				}
			})
		})
	}
	f("a client that closes", 0, 2*time.Second, 2*time.Second)
	f("one that does not", 0, time.Hour, lingerTimeout)
	f("an idle one", time.Minute, time.Hour, phaseTimeout)
}

func TestConnectionCloseDrains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startServer(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Connection", "close")
		}).pipe(Config{}).greet(0)
		c.wantBody(c.get("/"), 0)
		c.await("two GOAWAYs", func(t *transcript) bool { return len(t.goAways) == 2 })
		c.awaitResult()
	})
}

// curl ends an upload short of its length when it sees a refusal, and then reads the response.
func TestRefusalOutlivesAnAbandonedUpload(t *testing.T) {
	readErr := make(chan error, 1)
	s := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusOK)
		w.(http.Flusher).Flush()
		_, err := io.Copy(io.Discard, r.Body)
		readErr <- err
		io.WriteString(w, "no")
	})
	c := s.dial(Config{}).greet(defaultWindow).read()
	id := c.request("PUT", "/", false, "content-length", "100")
	c.awaitHeader(id)
	c.WriteData(id, true, zeros[:1])
	c.wantBody(id, len("no"))
	if err := <-readErr; err != io.ErrUnexpectedEOF {
		t.Errorf("the handler's read has ended with %v", err)
	}
}

func TestAuthorityReplacesHost(t *testing.T) {
	s := startServer(t, func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.Host+r.Header.Get("Host")) })
	c := s.dial(Config{}).greet(defaultWindow).read()
	c.wantBody(c.request("GET", "/", true, "host", "another.example"), len("edge"))
}

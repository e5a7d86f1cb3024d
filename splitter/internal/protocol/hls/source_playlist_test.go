package hls

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// Live playlists play on, however odd their servers are.
func TestMisbehavingPlaylistServers(t *testing.T) {
	f := func(name string, segments []int, prepare func(s *playlistServer)) {
		var want []int
		for _, n := range segments {
			want = append(want, livetest.TSNumbers(tsSegment(n))...)
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &playlistServer{start: time.Now()}
				s.HandleFunc("/", s.serveSegment)
				prepare(s)
				ctx, end := context.WithTimeout(t.Context(), time.Minute)
				defer end()
				sink := &tsSink{limit: len(want), cancel: end}
				err := s.open(t, ctx, end).Run(ctx, sink)
				if !slices.Equal(sink.got, want) {
					t.Errorf("%v (%v), want %v", sink.got, err, want)
				}
				if sink.maxGap > 4*time.Second {
					t.Errorf("nothing comes for %v", sink.maxGap)
				}
			})
		})
	}
	from1 := livetest.Sequence(1, 10)
	f("a cache has an older one at times", from1, func(s *playlistServer) {
		requests := 0
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			s.writePlaylist(w, s.newest()-requests%2, "")
			requests++
		})
	})
	f("the encoder has begun anew, and named its new key as the old one", from1, func(s *playlistServer) {
		key := func(n int) []byte { return fmt.Appendf(nil, "%016d", n/4) }
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			s.writePlaylist(w, s.newest(), "#EXT-X-KEY:METHOD=AES-128,URI=\"key\",IV=0x7\n")
		})
		newest := 0 // of the segments that were asked for

		s.HandleFunc("/key", func(w http.ResponseWriter, _ *http.Request) { w.Write(key(newest)) }) //nolint:errcheck // it is kept in memory
		s.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
			fmt.Sscan(r.PathValue("n"), &newest)                            //nolint:errcheck // 0 will do
			w.Write(encryptSegment(tsSegment(newest), key(newest), testIV)) //nolint:errcheck // likewise
		})
	})
	f("playlists are compressed, asked or not", from1, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "gzip")
			plain, z := httptest.NewRecorder(), gzip.NewWriter(w)
			s.writePlaylist(plain, s.newest(), "")
			z.Write(plain.Body.Bytes()) //nolint:errcheck // it is kept in memory
			proxytest.Must(t, z.Close())
		})
	})
	f("it is empty while it is written, and a page to log in is where it was led to", from1, func(s *playlistServer) {
		requests := 0
		s.HandleFunc("/list", func(w http.ResponseWriter, r *http.Request) {
			switch requests++; {
			case requests%3 == 0:
				http.Redirect(w, r, "/login", http.StatusFound)
			case requests%3 == 1:
				s.writePlaylist(w, s.newest(), "")
			}
		})
		s.HandleFunc("/login", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") })
	})
	f("it has no segments while it is written", from1, func(s *playlistServer) {
		requests := 0
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			if requests++; requests%2 == 0 {
				fmt.Fprint(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n")
				return
			}
			s.writePlaylist(w, s.newest(), "")
		})
	})
	f("some requests are never answered", from1, func(s *playlistServer) {
		lists, segments := 0, 0
		s.HandleFunc("/list", func(w http.ResponseWriter, r *http.Request) {
			if lists++; lists == 10 {
				<-r.Context().Done()
			}
			s.writePlaylist(w, s.newest(), "")
		})
		s.HandleFunc("/5", func(w http.ResponseWriter, r *http.Request) {
			if segments++; segments == 1 {
				<-r.Context().Done()
			}
			s.serveSegment(w, r)
		})
	})
	f("segments are for those who have the playlist's cookie", from1, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			http.SetCookie(w, &http.Cookie{Name: "ticket", Value: "one"})
			s.writePlaylist(w, s.newest(), "")
		})
		s.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
			if _, err := r.Cookie("ticket"); err != nil {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			s.serveSegment(w, r)
		})
	})
	f("segments are missing", []int{2, 3, 4, 6, 7, 8, 9}, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) { s.writePlaylist(w, s.newest(), "") })
		for _, path := range []string{"/1", "/5"} {
			s.HandleFunc(path, http.NotFound)
		}
	})
	f("six seconds are missing", []int{1, 2, 3, 4, 8, 9, 10}, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			all := httptest.NewRecorder()
			s.writePlaylist(all, s.newest(), "")
			for _, missing := range []string{"/5\n", "/6\n", "/7\n"} {
				all.Body = bytes.NewBuffer(bytes.Replace(all.Body.Bytes(), []byte(missing), []byte("#EXT-X-GAP\n"+missing), 1))
			}
			w.Write(all.Body.Bytes()) //nolint:errcheck // it is kept in memory
		})
	})
	f("it is led to places that are good for a while", from1, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, fmt.Sprintf("/until/%03d", s.newest()+2), http.StatusFound)
		})
		s.HandleFunc("/until/{newest}", func(w http.ResponseWriter, r *http.Request) {
			if r.PathValue("newest") < fmt.Sprintf("%03d", s.newest()) {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			s.writePlaylist(w, s.newest(), "")
		})
	})
}

// When an encoder dies, its last playlist stays. A source that is opened again gives nothing twice.
func TestReconnectRepeatsNoSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, newest := &playlistServer{start: time.Now()}, 3
		s.HandleFunc("/", s.serveSegment)
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) { s.writePlaylist(w, newest, "") })
		var before live.Follower
		f := func(want ...int) {
			t.Helper()
			ctx, end := context.WithTimeout(t.Context(), 10*time.Second)
			defer end()
			source, sink := s.open(t, ctx, end), &tsSink{limit: 1000}
			next := source.(live.Follower)
			next.Follow(before)
			before = next
			source.Run(ctx, sink) //nolint:errcheck // it ends with its time
			var all []int
			for _, n := range want {
				all = append(all, livetest.TSNumbers(tsSegment(n))...)
			}
			if !slices.Equal(sink.got, all) {
				t.Errorf("%v, want segments %v", sink.got, want)
			}
		}
		f(1, 2, 3)
		f()
		newest = 5
		f(4, 5)
		newest = 1000
		f(998, 999, 1000)
		newest = 3 // it has begun anew
		f(1, 2, 3)
	})
}

// What is in memory of a playlist has a limit, however large its segments are.
func TestSegmentMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, got := newPlaylistFollower(nil), make(chan *segment, 10)
		get := func(context.Context) (*segment, error) { return &segment{data: make([]byte, maxSegmentBytes-1)}, nil }
		ctx, end := context.WithCancel(t.Context())
		go func() {
			defer close(got)
			for s, err := l.withBudget(ctx, get); err == nil; s, err = l.withBudget(ctx, get) {
				got <- s
			}
		}()
		synctest.Wait()
		if len(got) != 2 {
			t.Errorf("%d segments are in memory", len(got))
		}
		l.release(<-got)
		synctest.Wait()
		if len(got) != 2 {
			t.Errorf("%d segments are in memory when one has been played", len(got))
		}
		end()
		synctest.Wait()
	})
}

package harness

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"weir/proxy/server/origintest"
)

// OriginMain is the main function of the "origin" command, an origin in a process that tests can kill.
func OriginMain() {
	fs := flag.NewFlagSet("origin", flag.ExitOnError)
	addr := fs.String("addr", "127.0.0.1:0", "")
	user := fs.String("user", "", "")
	password := fs.String("password", "", "")
	files := fs.String("http", "", "")
	dir := fs.String("files", "", "")
	web := fs.String("replica", "", "")
	live := fs.String("live", "", "")
	radio := fs.String("radio", "", "")
	lag := fs.Duration("lag", 0, "")
	window := fs.Int64("window", ReplicaWindow, "")
	wholeFrames := fs.Bool("whole-frames", false, "")
	fs.Parse(os.Args[1:]) //nolint:errcheck // exits on error
	if *web != "" {
		go (&deterministicOrigin{lag: *lag, window: *window}).serve(*web) //nolint:errcheck // clients see the failure
	}
	if *radio != "" {
		//nolint:errcheck,gosec // the client sees the failure
		go http.ListenAndServe(*radio, http.HandlerFunc(ServeSilentRadio))
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	opt := origintest.Options{Addr: *addr, HTTP: *files, User: *user, Password: *password, Log: zap.NewNop()}
	opt.WholeFrames = *wholeFrames
	if *live != "" {
		opt.Live = strings.Split(*live, ",")
	}
	if *dir != "" {
		opt.Files = os.DirFS(*dir)
	}
	o, err := origintest.New(opt)
	if err == nil {
		err = o.Run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// ServeSilentRadio serves an Icecast stream of silent MP3 at 128 kbit/s. With Icy-Metadata: 1, it sends a new title
// every second, which contains markup.
func ServeSilentRadio(w http.ResponseWriter, r *http.Request) {
	frame := append([]byte{0xff, 0xfb, 0x90, 0xc4}, make([]byte, 413)...)
	w.Header().Set("Content-Type", "audio/mpeg")
	w.Header().Set("Icy-Name", "Silence")
	const second = 38 // MP3 frames
	hasTitles := r.Header.Get("Icy-Metadata") == "1"
	if hasTitles {
		w.Header().Set("Icy-Metaint", strconv.Itoa(second*len(frame)))
	}
	tick := time.NewTicker(26 * time.Millisecond)
	defer tick.Stop()
	for n := 1; r.Context().Err() == nil; n++ {
		w.Write(frame) //nolint:errcheck // the loop ends with the request
		if hasTitles && n%second == 0 {
			title := make([]byte, 1+32)
			title[0] = 2
			copy(title[1:], fmt.Sprintf("StreamTitle='Silence <b>%d';", n/second))
			w.Write(title) //nolint:errcheck // the client sees the failure
		}
		if n > 100 { // the first 100 frames are the initial burst
			w.(http.Flusher).Flush() //nolint:errcheck // the client sees the failure
			<-tick.C
		}
	}
}

// A FileOrigin serves a directory with the headers that nginx sends.
type FileOrigin struct{ Dir string }

// ServeHTTP implements [http.Handler].
func (o *FileOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	kinds := map[string]string{
		".m3u8": "application/vnd.apple.mpegurl", ".mpd": "application/dash+xml", ".m4s": "video/iso.segment",
		".mp4": "video/mp4", ".ts": "video/mp2t",
	}
	name := filepath.Join(o.Dir, filepath.FromSlash(filepath.Clean("/"+r.URL.Path)))
	info, err := os.Stat(name)
	kind := kinds[filepath.Ext(name)]
	if err != nil || kind == "" {
		http.NotFound(w, r)
		return
	}
	if *Direct {
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Etag", fmt.Sprintf(`"%x-%x"`, info.ModTime().Unix(), info.Size()))
	http.ServeFile(w, r, name)
}

// A HeaderLoggingOrigin is an HTTP origin that records every request line and header.
type HeaderLoggingOrigin struct {
	Count atomic.Int64
	mu    sync.Mutex
	all   strings.Builder
}

// ServeHTTP implements [http.Handler].
func (o *HeaderLoggingOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.Count.Add(1)
	o.mu.Lock()
	fmt.Fprintf(&o.all, "%s %s %v\n", r.Method, r.RequestURI, r.Header)
	o.mu.Unlock()
	w.Header().Set("Cache-Control", "max-age=60")
	fmt.Fprintf(w, "this is %s", r.URL.Path)
}

// String returns the recorded requests, one per line.
func (o *HeaderLoggingOrigin) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.all.String()
}

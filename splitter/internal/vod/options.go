package vod

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"path"
	"strings"
	"time"

	"weir/proxy"
)

// Options configures a Library.
type Options struct {
	// Titles are mounts of the form PATH=URL#option,option. A * in both PATH and URL matches any name, and {a,b} in the
	// URL lists variants of the same asset.
	Titles []string
	// Join selects the channel that a near-VOD viewer joins: closest, next or prior.
	Join string // default closest
	// Window bounds the buffer for recordings at RTSP origins.
	Window RecordingWindow // default 1m,256MiB
	// Channels are linear channels of the form PATH=FILE, where FILE lists the assets to play.
	Channels []string
	// Memory bounds the packets that RTSP viewers are playing. An on-demand viewer holds one or two segments, which
	// viewers at the same position share. Zero means no limit.
	Memory proxy.Bytes // default 0
	// MemoryBudget scales the index cache and the memory for concurrent opens. It has no flag of its own: the weir
	// command derives it from -cache.memory. Zero selects the minimum sizes.
	MemoryBudget proxy.Bytes
}

// Flags declares the VOD flags on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.Var((*mountsFlag)(&o.Titles), "splitter.title", "`PATH=URL`: a stored film that viewers get over RTSP, and as HLS and DASH: an MP4, a playlist of HLS with an end, or MPEG-TS, such as /cinema/film=http://10.0.0.7/film.mp4; or a recording at an RTSP origin, whose viewers share what it plays, such as /cinema/film=rtsp://10.0.0.7/vod/film; repeatable, or several between blanks. With * in both it is a library: /cinema/*=http://10.0.0.7/films/*.mp4. film-{720,1080}.mp4 are variants of one film. A URL without a host, /films/*.mp4, is asked of -origin. #mode=near behind the URL: viewers over RTSP share channels. #every=2m: how far apart these and those of near.m3u8 are, 5m by default")
	fs.StringVar(&o.Join, "splitter.join", joinClosest, "`closest|next|prior`: the channel that viewers of a film near on demand join when they go to a place: the closest one, or the closest of those further on, or of those before")
	o.Window = defaultWindow
	fs.Var(&o.Window, "splitter.window", "`TIME,BYTES`: how long a recording that an origin plays over RTSP stays in memory behind each viewer, for those who follow, and how much all recordings may take there together. One of both will do. Little costs the origin more sessions")
	fs.Var(&o.Memory, "splitter.title-memory", "how many `bytes` of films are kept because viewers over RTSP play them: 2 to 4 MB for each at 4 Mbit/s, but once for all who watch the same. Who finds no room gets 453, Capacity Reached. 0: no bound but -admission.shed-memory")
	fs.Var((*channelsFlag)(&o.Channels), "splitter.channel", "`PATH=FILE`: a live stream of stored films that follow each other by the clock, over and over; repeatable, or several between blanks. The file is a list in YAML of the paths of -splitter.title, such as - /cinema/film")
	return o
}

// Validate reports all invalid options. The error contains no credentials.
func (o *Options) Validate() error {
	_, err := o.parseMounts()
	_, cause := o.parseChannels()
	cause = errors.Join(cause, o.Window.validate())
	switch o.Join {
	case "", joinClosest, joinNext, joinPrior:
		return errors.Join(err, cause)
	}
	return errors.Join(err, cause, fmt.Errorf("-splitter.join %s: must be closest, next or prior", o.Join))
}

// parseChannels returns the channel files by path, and checks that they can be read. Each is read again when its
// channel starts.
func (o *Options) parseChannels() (map[string]string, error) {
	files := map[string]string{}
	var errs []error
	for _, s := range o.Channels {
		at, file, _ := strings.Cut(s, "=")
		clean, err := proxy.CleanPath((&url.URL{Path: at}).EscapedPath())
		if err != nil || !strings.HasPrefix(at, "/") || clean == "/" || file == "" {
			err = errors.New("must be PATH=FILE, as in /tv/one=one.yaml")
		} else {
			_, err = readChannelFile(file)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("-splitter.channel %s: %w", s, err))
		}
		files[clean] = file
	}
	return files, errors.Join(errs...)
}

// mountsFlag is a repeatable flag whose values may hold several space-separated mounts.
type mountsFlag []string

// Set implements flag.Value.
func (f *mountsFlag) Set(s string) error {
	*f = append(*f, strings.Fields(s)...)
	return nil
}

// channelsFlag is like mountsFlag, for values that contain no credentials.
type channelsFlag []string

// Set implements flag.Value.
func (f *channelsFlag) Set(s string) error { return (*mountsFlag)(f).Set(s) }

// String implements flag.Value.
func (f *channelsFlag) String() string { return strings.Join(*f, " ") }

// String implements flag.Value. It redacts credentials.
func (f *mountsFlag) String() string {
	if f == nil {
		return ""
	}
	var all []string
	for _, s := range *f {
		all = append(all, redact(s))
	}
	return strings.Join(all, " ")
}

// redact removes the userinfo and the query from a PATH=URL value.
func redact(s string) string {
	at, target, _ := strings.Cut(s, "=")
	u, err := url.Parse(target)
	if err != nil {
		return at + "=***"
	}
	return at + "=" + strings.ReplaceAll(proxy.Redact(u), "%2A", "*")
}

// A mount maps a path, or a path pattern, to source URLs. It is one value of -splitter.title.
type mount struct {
	pathPrefix, pathSuffix string // the path before and after the *
	hasWildcard            bool
	stagger                time.Duration
	isNVOD                 bool // RTSP viewers share near-VOD channels
	urls                   []string
	// origin identifies the server for the openLimiter. It is the host or, for a URL without one, the first path
	// element, by which -origin may select a pool.
	origin string
}

func (o *Options) parseMounts() (all []*mount, err error) {
	var errs []error
	for _, s := range o.Titles {
		t, err := parseMount(s)
		if err != nil {
			errs = append(errs, fmt.Errorf("-splitter.title %s: %w", redact(s), err))
		}
		all = append(all, t)
	}
	return all, errors.Join(errs...)
}

// maxVariants is the maximum number of source files of one asset.
const maxVariants = 16

func parseMount(s string) (*mount, error) {
	at, target, _ := strings.Cut(s, "=")
	clean, err := proxy.CleanPath((&url.URL{Path: at}).EscapedPath())
	if err != nil || !strings.HasPrefix(at, "/") || clean == "/" {
		return nil, errors.New("must be PATH=URL, as in /cinema/film=http://10.0.0.7/film.mp4")
	}
	target, options, _ := strings.Cut(target, "#")
	t := &mount{stagger: defaultStagger}
	if err = t.parseOptions(options); err != nil {
		return nil, err
	}
	t.pathPrefix, t.pathSuffix, t.hasWildcard = strings.Cut(clean, "*")
	if strings.Contains(t.pathSuffix, "*") || strings.Count(target, "*") > 1 || t.hasWildcard != strings.Contains(target, "*") {
		return nil, errors.New("the path and the URL have one * each, or none")
	}
	for _, one := range expandBraces(target) {
		if err := checkURL(one); err != nil {
			return nil, err
		}
		t.urls = append(t.urls, one)
	}
	u, _ := url.Parse(t.urls[0]) // checkURL has parsed it
	root, _, _ := strings.Cut(strings.TrimPrefix(path.Dir(u.Path), "/"), "/")
	t.origin = cmp.Or(u.Host, "/"+root)
	if len(t.urls) > 1 && isRTSPURL(t.urls[0]) {
		return nil, errors.New("a recording over RTSP has no variants")
	}
	if len(t.urls) > maxVariants {
		return nil, fmt.Errorf("a film has %d variants at most", maxVariants)
	}
	return t, nil
}

// parseOptions parses the options after the # of a mount.
func (m *mount) parseOptions(options string) (err error) {
	for option := range strings.SplitSeq(options, ",") {
		name, value, _ := strings.Cut(option, "=")
		switch {
		case options == "", option == "mode=demand":
		case option == "mode=near":
			m.isNVOD = true
		case name == "every":
			m.stagger, err = time.ParseDuration(value)
		default:
			err = errOptions
		}
		if err != nil || m.stagger < minStagger {
			return errOptions
		}
	}
	return nil
}

var errOptions = errors.New("the options are mode=near, and every, of 10s or more, as in #mode=near,every=5m (a # in a name is written %23)")

// expandBraces returns the URLs that a URL with {a,b} stands for.
func expandBraces(s string) (all []string) {
	before, rest, ok := strings.Cut(s, "{")
	choice, after, closed := strings.Cut(rest, "}")
	if !ok || !closed {
		return []string{s}
	}
	for c := range strings.SplitSeq(choice, ",") {
		all = append(all, before+c+after)
	}
	return all
}

var errScheme = errors.New("the URL must begin with http://, https:// or rtsp://, or be a path for -origin")

// checkURL validates a source URL. Its errors never quote the URL: a malformed one may have a password anywhere.
func checkURL(s string) error {
	u, err := url.Parse(s)
	switch {
	case s == "":
		return errors.New("it has no URL. In one, a blank is written %20")
	case err != nil && !strings.Contains(s, "://"): // url.Parse takes the host of 10.0.0.7:80/a.mp4 for a scheme
		return errScheme
	case err != nil || strings.ContainsAny(s, "{}"):
		return errors.New("not a URL")
	case u.Host == "" && u.Scheme == "" && strings.HasPrefix(u.Path, "/") && u.RawQuery == "":
	// without a host, it goes to -origin
	case isRTSPURL(s) && strings.HasPrefix(u.Path, "/") && (u.Host != "" || u.RawQuery == ""):
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return errScheme
	}
	if strings.Contains(u.Host+u.User.String(), "*") {
		return errors.New("the * must be in the path")
	}
	return nil
}

// resolve returns the source URLs for a path, or nil if the path does not match the mount.
func (m *mount) resolve(path string) []string {
	if !m.hasWildcard {
		if path == m.pathPrefix {
			return m.urls
		}
		return nil
	}
	star, itemStart := strings.CutPrefix(path, m.pathPrefix)
	star, hasSuffix := strings.CutSuffix(star, m.pathSuffix)
	if !itemStart || !hasSuffix || star == "" {
		return nil
	}
	var all []string
	for _, u := range m.urls {
		all = append(all, strings.Replace(u, "*", strings.TrimPrefix((&url.URL{Path: "/" + star}).EscapedPath(), "/"), 1))
	}
	return all
}

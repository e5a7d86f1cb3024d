package vod

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/splitter/internal/live"
)

// Options configures a Library.
type Options struct {
	// Mounts have the form PATH=URL#option,option. A * in both PATH and URL matches any name, and {a,b} in the
	// URL lists variants of the same asset.
	Mounts []string
	// LocalPaths makes a mount's URL that is only an absolute path name local files, if they exist. Otherwise it is a
	// path at the next upstream. The weir command sets it on an edge that can have no HTTP origin.
	LocalPaths bool
	// Exports is the value of -timeshift.export. Its folders may be missing until the first export creates them.
	Exports string
	// NVODJoin selects the channel that a near-VOD viewer joins: closest, next or prior.
	NVODJoin string // default closest
	// RTSPBuffer bounds the buffer for recordings at RTSP origins.
	RTSPBuffer RecordingBufferLimits // default 1m,256MiB
	// Channels are linear channels of the form PATH=FILE, where FILE lists the assets to play, or
	// PATH=#asset=PATH,asset=PATH.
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
	fs.Var((*mountsFlag)(&o.Mounts), "vod",
		"`PATH=URL` serves MP4, Matroska, MPEG-TS or HLS files as VOD over HLS, DASH and RTSP, from a folder as in "+
			"/vod=file:///srv/videos, or from an HTTP origin as in /vod/*=http://10.0.0.7/videos/*.mp4. Recordings "+
			"at an RTSP origin are served over RTSP. Repeatable; "+
			"{720,1080} in the URL lists variants. "+new(mount).options().Usage())
	fs.StringVar(&o.NVODJoin, "vod.nvod-join", joinClosest,
		"`closest|next|prior` selects the near-VOD channel that a viewer joins after a seek: the closest one, or "+
			"the closest one after or before the position")
	o.RTSPBuffer = defaultWindow
	fs.Var(&o.RTSPBuffer, "vod.rtsp-buffer",
		"`TIME,BYTES` sets how long a recording from an RTSP origin stays in memory for later viewers, and the "+
			"total size of that buffer. Either part may be omitted")
	fs.Var(&o.Memory, "vod.memory",
		"maximum `bytes` of VOD media held for RTSP viewers, about 2 to 4 MB per viewer at 4 Mbit/s. Further "+
			"viewers get status 453; 0 means no limit")
	fs.Var((*channelsFlag)(&o.Channels), "channel",
		"`PATH=FILE` serves a linear channel that loops the VOD assets listed in a YAML file, one "+
			"\"- /vod/movie\" per line, or inline as PATH=#asset=/vod/a,asset=/vod/b. Repeatable")
	return o
}

// Validate reports all invalid options. The error contains no credentials.
func (o *Options) Validate() error {
	_, err := o.parseMounts()
	_, otherErr := o.parseChannels()
	otherErr = errors.Join(otherErr, o.RTSPBuffer.validate())
	switch o.NVODJoin {
	case "", joinClosest, joinNext, joinPrior:
		return errors.Join(err, otherErr)
	}
	return errors.Join(err, otherErr, fmt.Errorf("-vod.nvod-join %s: must be closest, next or prior", o.NVODJoin))
}

// CheckFolders reports the mounts that cannot work now although they are valid: those whose folder is missing, and with
// LocalPaths, those whose absolute path names no local files. They do not keep an edge from starting, because the
// folder may be mounted later, and a reload may add an origin.
func (o *Options) CheckFolders() error {
	var errs []error
	for _, s := range o.Mounts {
		m, err := o.parseMount(s)
		switch {
		case err != nil:
			continue // Validate reports it
		case m.folder != "":
			err = m.checkFolder()
		case o.LocalPaths:
			err = m.doubt
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("-vod %s: %w", redact(s), err))
		}
	}
	return errors.Join(errs...)
}

// HasOwnSources reports whether one of the mounts works without an origin of the next upstream.
func (o *Options) HasOwnSources() bool {
	mounts, _ := o.parseMounts()
	return slices.ContainsFunc(mounts, func(m *mount) bool { return m != nil && !strings.HasPrefix(m.origin, "/") })
}

// parseChannels returns the channel files by path, and checks that they can be read. Each is read again when its
// channel starts.
func (o *Options) parseChannels() (map[string]string, error) {
	files := map[string]string{}
	var errs []error
	for _, s := range o.Channels {
		at, file, _ := strings.Cut(s, "=")
		clean, ok := cleanAssetPath(at)
		err := errors.New("must be PATH=FILE, as in /tv/one=one.yaml")
		if ok && clean != "/" && file != "" {
			_, err = readChannelList(file)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("-channel %s: %w", s, err))
		}
		files[clean] = file
	}
	return files, errors.Join(errs...)
}

// mountsFlag is a repeatable flag whose values may hold several space-separated mounts.
type mountsFlag []string

// Set implements flag.Value.
func (f *mountsFlag) Set(s string) error {
	*f = append(*f, pathrule.SplitEntries(s)...)
	return nil
}

// Options implements pathrule.Flag.
func (*mountsFlag) Options() pathrule.Options { return new(mount).options() }

// channelsFlag is the repeatable flag for linear channels. Unlike mountsFlag, it does not redact its values, which
// contain no credentials.
type channelsFlag []string

// Set implements flag.Value.
func (f *channelsFlag) Set(s string) error { return (*mountsFlag)(f).Set(s) }

// Options implements pathrule.Flag.
func (*channelsFlag) Options() pathrule.Options { return channelOptions(new([]string)) }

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
	if !strings.ContainsAny(target, ":@?") { // a file name
		return s
	}
	u, err := url.Parse(target)
	if err != nil || mayHidePassword(u) {
		return at + "=***"
	}
	return at + "=" + strings.ReplaceAll(proxy.Redact(u), "%2A", "*")
}

// mayHidePassword reports whether the port and path of u may really be a password with an unescaped slash.
func mayHidePassword(u *url.URL) bool {
	return u.User == nil && strings.Contains(u.Host, ":") && strings.Contains(u.EscapedPath(), "@")
}

var errUserinfo = errors.New("not a URL (in a user name or password, write / ? # and @ as %2F %3F %23 and %40)")

// A mount maps a path, or a path pattern, to source URLs. It is one value of -vod.
type mount struct {
	pattern                pathrule.Pattern
	pathPrefix, pathSuffix string // the path before and after the *
	stagger                time.Duration
	isNVOD                 bool // RTSP viewers share near-VOD channels
	urls                   []string
	subtitles              []string    // the suffixes of sidecars at an origin
	folder                 localFolder // empty unless the files are local
	exports                live.TimeshiftRules
	doubt                  error // why a path at the next upstream may have been meant as a local one
	// origin names the mount's server, so that the assetOpenLimiter can limit each server separately. It is the URL's
	// host. For a URL without a host, it is the first path element, which -origin may use to select a pool.
	origin string
	access originAccess
}

func (o *Options) parseMounts() (all []*mount, err error) {
	var errs []error
	for _, s := range o.Mounts {
		t, err := o.parseMount(s)
		if err != nil {
			errs = append(errs, fmt.Errorf("-vod %s: %w", redact(s), err))
		}
		all = append(all, t)
	}
	return all, errors.Join(errs...)
}

// maxVariants is the maximum number of source files of one asset.
const maxVariants = 16

func (o *Options) parseMount(s string) (*mount, error) {
	at, target, _ := strings.Cut(s, "=")
	clean, ok := cleanAssetPath(at)
	if !ok || clean == "/" {
		return nil, errors.New("must be PATH=URL, as in /vod=./videos or /vod/movie=http://10.0.0.7/movie.mp4")
	}
	target, options, _ := strings.Cut(target, "#")
	m := &mount{stagger: defaultStagger}
	m.exports, _ = live.ParseExportRules(o.Exports) // the splitter reports errors
	err := m.options().Apply(options)
	if err != nil {
		return nil, err
	}
	switch pattern := localPattern(target); {
	case pattern != "":
		err = m.setFolder(clean, pattern)
	case !strings.HasPrefix(target, "/") || strings.HasPrefix(target, "//"):
		err = m.setURLs(clean, target)
	default:
		err = m.setAbsolutePath(clean, target, o.LocalPaths)
	}
	if m.folder != "" {
		m.subtitles = nil // a folder is listed
	}
	if err == nil && len(m.urls) > maxVariants {
		err = fmt.Errorf("an asset can have at most %d variants", maxVariants)
	}
	if err == nil {
		err = m.access.configure(m.urls[0])
	}
	if err != nil {
		return nil, err
	}
	return m, nil
}

// setAbsolutePath makes a mount serve target from a local folder or from the next upstream; see Options.LocalPaths.
func (m *mount) setAbsolutePath(at, target string, localPaths bool) error {
	local := *m
	localErr := local.setFolder(at, localPattern("file://"+target))
	if local.folder == "/" {
		localErr = errors.New("the root directory is served only as file:///")
	}
	err := m.setURLs(at, target)
	isOnlyLocal := localPaths && err != nil
	if localErr == nil && !isOnlyLocal {
		localErr = local.checkFolder()
	}
	switch {
	case localErr == nil && (localPaths || err != nil):
		*m = local
		return nil
	case localErr == nil:
		m.doubt = fmt.Errorf("to serve the local folder instead, write file://%s", target)
	case isOnlyLocal:
		return localErr
	case localPaths:
		m.doubt = fmt.Errorf("%w, and there is no HTTP origin to fetch the path from", localErr)
	}
	return err
}

// setPath sets the mount's path pattern, whose wildcard must match that of target.
func (m *mount) setPath(at, target string) error {
	m.pattern = pathrule.Glob(at)
	m.pathPrefix, m.pathSuffix, _ = strings.Cut(at, "*")
	if stars := strings.Count(at, "*"); stars > 1 || stars != strings.Count(target, "*") {
		return errors.New("the path and the URL must have one * each, or none")
	}
	return nil
}

// setURLs makes a mount at the path at serve the files at an origin that match target.
func (m *mount) setURLs(at, target string) error {
	if err := m.setPath(at, target); err != nil {
		return err
	}
	m.urls = pathrule.ExpandBraces(target)
	for _, one := range m.urls {
		if err := checkURL(one); err != nil {
			return err
		}
	}
	u, _ := url.Parse(m.urls[0]) // checkURL has parsed it
	root, _, _ := strings.Cut(strings.TrimPrefix(path.Dir(u.Path), "/"), "/")
	m.origin = cmp.Or(u.Host, "/"+root)
	if len(m.urls) > 1 && isRTSPURL(m.urls[0]) {
		return errors.New("an RTSP URL cannot have variants")
	}
	return nil
}

func (m *mount) options() pathrule.Options {
	return pathrule.Options{
		{Name: "mode", Value: pathrule.Func(m.setMode), Arg: "near", Help: "near-VOD"},
		{Name: "every", Value: pathrule.Func(m.setStagger), Arg: "DURATION", Help: "between its channels"},
		{
			Name: "subtitles", Kind: pathrule.List, Value: pathrule.Func(m.addSubtitles), IsLiteral: true,
			Arg: "en+de", Help: "sidecar files at an origin",
		},
		{Name: "s3", Value: pathrule.Func(m.access.setRegion), Arg: "REGION", Help: "sign for a private bucket"},
		{Name: "proxy", Kind: pathrule.Switch, Value: pathrule.Bool(&m.access.usesProxy), Help: "use HTTP(S)_PROXY"},
	}.LastWins()
}

func (m *mount) setMode(mode string) error {
	if mode != "near" && mode != "demand" {
		return errors.New("must be near or demand")
	}
	m.isNVOD = m.isNVOD || mode == "near"
	return nil
}

func (m *mount) setStagger(value string) (err error) {
	m.stagger, err = time.ParseDuration(value)
	if err != nil || m.stagger < minStagger {
		return fmt.Errorf("must be a duration of at least %v, such as 5m", minStagger)
	}
	return nil
}

var errScheme = errors.New("the URL must begin with http://, https://, rtsp:// or file://, or be a path")

// checkURL validates a source URL. Its errors never quote the URL: a malformed one may have a password anywhere.
func checkURL(s string) error {
	u, err := url.Parse(s)
	switch {
	case s == "":
		return errors.New("the URL is missing")
	case err != nil && !strings.Contains(s, "://"): // url.Parse takes the host of 10.0.0.7:80/a.mp4 for a scheme
		return errScheme
	case strings.Contains(s, "@") && (err != nil || strings.HasSuffix(u.Host, ":")):
		return errUserinfo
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
	wildcard, ok := m.pattern.Match(path)
	switch {
	case !ok:
		return nil
	case !m.pattern.IsWildcard():
		return m.urls
	}
	name := strings.TrimPrefix((&url.URL{Path: "/" + wildcard}).EscapedPath(), "/")
	if m.folder == "" && !isRTSPURL(m.urls[0]) {
		name = escapePlus(name)
	}
	var all []string
	for _, u := range m.urls {
		all = append(all, strings.Replace(u, "*", name, 1))
	}
	return all
}

// escapePlus escapes the + in a path, which S3 would read as a space.
func escapePlus(escaped string) string { return strings.ReplaceAll(escaped, "+", "%2B") }

// A mountIndex finds mounts by path. Its values are their positions in the list of all mounts.
type mountIndex struct{ table pathrule.Table[[]int] }

func indexMounts(mounts []*mount) (x mountIndex) {
	for i, m := range mounts {
		others, _ := x.table.Get(m.pattern)
		x.table.Set(m.pattern, append(others, i))
	}
	return x
}

// matching returns the positions of the mounts that match any of the paths, in ascending order.
func (x mountIndex) matching(paths ...string) (all []int) {
	for _, path := range paths {
		for _, positions := range x.table.Matches(path) {
			all = append(all, positions...)
		}
	}
	slices.Sort(all)
	return all
}

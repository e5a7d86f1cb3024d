package catalog

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/sys/osfile"
)

func isFolderURL(raw string) bool { return strings.HasPrefix(strings.ToLower(raw), "file:") }

// parseFolder parses an -origin with a file URL. Only ParseOrigins calls it, so that no agent, channel list or request
// to the API can publish local files. The folder need not exist yet.
func parseFolder(raw string) (*Entry, []error) {
	raw, options, _ := strings.Cut(raw, "#")
	u, err := url.Parse(raw)
	if err != nil || u.Host != "" || !path.IsAbs(u.Path) || strings.Contains(raw, "?") {
		return nil, []error{errors.New(
			"must be an absolute path after file://, as in file:///srv/www; write ? and % as %3F and %25")}
	}
	name := path.Clean(u.Path)
	c := &Entry{URL: &url.URL{Scheme: "file"}, Folder: name, Weight: 1, Probe: health.Probe{Kind: "off"}}
	c.Name = strings.TrimSuffix("localhost"+escapePath(name), "/") // as in RFC 8089; the API has names in its paths
	if filepath.VolumeName(name[1:]) != "" {                       // file:///C:/www
		c.Folder = name[1:]
	}
	all := (&optionReader{entry: c}).options(originRole)
	valid := all.Select("path", "strip", "backup", "weight", "fallback")
	problems := valid.Rejecting(all, "not valid for a folder").Parse(options)
	if c.Fallback != "" && !c.canServe(c.Fallback) {
		problems = append(problems, fmt.Errorf("fallback: must be below the path, as in %s, unless strip removes that",
			path.Join(c.Paths[0], "index.html")))
	}
	if info, err := os.Stat(c.Folder); err == nil && !info.IsDir() {
		problems = append(problems, errors.New("is a file; name the folder that has it"))
	}
	return c, problems
}

// canServe reports whether a URL leads to the file of a folder that has the given rooted name.
func (c *Entry) canServe(name string) bool {
	isPrefix := func(prefix string) bool { return pathrule.IsUnder(name, prefix) }
	return c.StripsPrefix || len(c.Paths) == 0 || slices.ContainsFunc(c.Paths, isPrefix)
}

func (c *Entry) setFallback(name string) error {
	clean, err := proxy.CleanPath(escapePath(name))
	switch {
	case !c.IsFolder():
		return errors.New("only for a local folder, as in file:///srv/www#fallback=/index.html")
	case err != nil, clean != name, path.Ext(name) == "":
		return errors.New("must be the path of a file in the folder, with its extension, as in /index.html")
	case osfile.IsHidden(name[1:]):
		return errors.New("hidden files are not served")
	}
	c.Fallback = name
	return nil
}

// FallbackPath returns the path at which the edge serves the Fallback of a requested path.
func (c *Entry) FallbackPath(requested string) string {
	return c.strippedPrefix(requested) + c.Fallback
}

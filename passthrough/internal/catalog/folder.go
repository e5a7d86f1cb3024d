package catalog

import (
	"errors"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"weir/passthrough/health"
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
	problems := all.Select("path", "strip", "backup", "weight").Rejecting(all, "not valid for a folder").Parse(options)
	if info, err := os.Stat(c.Folder); err == nil && !info.IsDir() {
		problems = append(problems, errors.New("is a file; name the folder that has it"))
	}
	return c, problems
}

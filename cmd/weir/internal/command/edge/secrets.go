package edge

import (
	"net/netip"
	"slices"
	"strings"

	"weir/proxy/sys/host"
	"weir/proxy/sys/osfile"
)

// privateFlags name the files and directories that no local folder serves.
var privateFlags = []string{
	"admission.keys", "admission.users", "admission.jwt", "cluster.key-file", "tls.cert", "tls.key", "tls.client-ca",
	"log.access", "cache.dir", "timeshift.dir",
}

// withholdFiles keeps local folders from serving the files that the configuration consists of or names.
func (c *Config) withholdFiles() {
	for name := range c.Inputs {
		osfile.Withhold(name)
	}
	for _, flag := range privateFlags {
		if name := c.Flags.Lookup(flag).Value.String(); !strings.Contains(name, "://") {
			osfile.Withhold(name)
		}
	}
	for _, entry := range slices.Concat(c.Admission.Allow, c.Admission.Deny, c.Admission.PublishFrom) {
		address, _, _ := strings.Cut(entry, "/")
		if _, err := netip.ParseAddr(address); err != nil {
			osfile.Withhold(entry)
		}
	}
	for _, entry := range *c.lists { // their URLs often have the password of an account
		_, target, _ := strings.Cut(entry, "=")
		target, _, _ = strings.Cut(target, "#")
		if name, _ := host.FilePath(target); !strings.Contains(name, "://") {
			osfile.Withhold(name)
		}
	}
}

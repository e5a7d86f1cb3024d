# The contents of the deb and the rpm. build.sh sets the variables.
name: weir
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: net
priority: optional
maintainer: The makers of Weir <weir@localhost>
description: |
  streaming proxy between viewers and origin servers
  Pulls each live stream once and fans it out to all viewers, caches HLS, DASH
  and files, and proxies what only an origin can serve.
license: MIT

contents:
  - src: ${BINARY}
    dst: /usr/bin/weir
    expand: true
    file_info: {mode: 0755}
  # It may hold keys and passwords, so only root and the service can read it.
  - dst: /etc/weir
    type: dir
    file_info: {mode: 0750, group: weir}
  - src: deploy/package/weir.yaml
    dst: /etc/weir/weir.yaml
    type: config|noreplace
    file_info: {mode: 0640, group: weir}
  - src: deploy/package/agent.yaml
    dst: /etc/weir/agent.yaml
    type: config|noreplace
    file_info: {mode: 0640, group: weir}
  - src: deploy/package/weir.env
    dst: /etc/weir/weir.env
    type: config|noreplace
    file_info: {mode: 0600}
  - dst: /var/cache/weir
    type: dir
    file_info: {mode: 0750, owner: weir, group: weir}
  - src: deploy/package/weir.service
    dst: /usr/lib/systemd/system/weir.service
    file_info: {mode: 0644}
  - src: deploy/package/weir-agent.service
    dst: /usr/lib/systemd/system/weir-agent.service
    file_info: {mode: 0644}
  - src: deploy/package/check-config
    dst: /usr/lib/weir/check-config
    file_info: {mode: 0755}
  - src: deploy/package/30-weir.conf
    dst: /usr/lib/sysctl.d/30-weir.conf
    file_info: {mode: 0644}
  - src: ${MADE}/weir.1.gz
    dst: /usr/share/man/man1/weir.1.gz
    expand: true
    file_info: {mode: 0644}
  - src: ${MADE}/weir.bash
    dst: /usr/share/bash-completion/completions/weir
    expand: true
    file_info: {mode: 0644}
  - src: ${MADE}/weir.zsh
    dst: /usr/share/zsh/vendor-completions/_weir
    packager: deb
    expand: true
    file_info: {mode: 0644}
  - src: ${MADE}/weir.zsh
    dst: /usr/share/zsh/site-functions/_weir
    packager: rpm
    expand: true
    file_info: {mode: 0644}
  - src: ${MADE}/weir.fish
    dst: /usr/share/fish/vendor_completions.d/weir.fish
    expand: true
    file_info: {mode: 0644}
  - src: LICENSE
    dst: /usr/share/doc/weir/copyright
    file_info: {mode: 0644}
  - src: docs
    dst: /usr/share/doc/weir/docs
    type: tree
  - src: CHANGELOG.md
    dst: /usr/share/doc/weir/CHANGELOG.md
    file_info: {mode: 0644}
  - src: NOTICE
    dst: /usr/share/doc/weir/NOTICE
    file_info: {mode: 0644}

scripts:
  preinstall: deploy/package/user.sh
overrides:
  deb:
    depends: [passwd, init-system-helpers]
    recommends: [ca-certificates, ffmpeg]
    scripts:
      postinstall: deploy/package/deb/postinst
      preremove: deploy/package/deb/prerm
      postremove: deploy/package/deb/postrm
  rpm:
    depends: [/usr/sbin/useradd, systemd]
    recommends: [ca-certificates, /usr/bin/ffmpeg] # of ffmpeg or ffmpeg-free
    scripts:
      postinstall: deploy/package/rpm/post
      preremove: deploy/package/rpm/preun
      postremove: deploy/package/rpm/postun

# nfpm configuration for the deb and rpm packages. deploy/pack.sh runs nfpm in a staging directory
# that contains these files, plus the unpacked release archive in archive/.
name: quorate
arch: ${ARCHITECTURE}
version: ${VERSION}
section: database
maintainer: The Quorate authors
homepage: https://example.invalid/quorate
license: Apache-2.0
description: |
  Coordination service with REST and etcd v3 APIs
  Quorate provides distributed locks, leader election, queues, and live
  configuration for your services.
umask: 0o022
contents:
  - { src: archive/quorate, dst: /usr/bin/quorate }
  - { src: archive/systemd/quorate.service, dst: /usr/lib/systemd/system/quorate.service }
  - { src: archive/completions/quorate.bash, dst: /usr/share/bash-completion/completions/quorate }
  - { src: archive/completions/quorate.fish, dst: /usr/share/fish/vendor_completions.d/ }
  - { src: archive/completions/_quorate, dst: /usr/share/zsh/vendor-completions/, packager: deb }
  - { src: archive/completions/_quorate, dst: /usr/share/zsh/site-functions/, packager: rpm }
  - { src: archive/man/*, dst: /usr/share/man/man1/ }
  - { src: archive/*LICENSE*, dst: /usr/share/doc/quorate/ }
  - { dst: /etc/quorate, type: dir }
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
overrides:
  deb:
    depends: [libc6, passwd, ca-certificates]
  rpm:
    depends: [glibc, /usr/sbin/useradd, ca-certificates]

# The deb and rpm packages. The script "build" sets the variables and unpacks the files into $ARCHIVE.
name: wpd
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
release: "1"
section: database
priority: optional
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |-
  Write-ahead log service on object storage
  wpd stores ordered logs in a bucket on S3, GCS or Azure, or in a directory.
  This package has the daemon, the command line and the web console.
recommends: [ca-certificates]

# /var/lib/wpd is not listed, so that no package manager ever removes it.
contents:
  - {expand: true, src: "${ARCHIVE}/wpd", dst: /usr/bin/wpd}
  - {src: package/wpd.service, dst: /usr/lib/systemd/system/wpd.service}
  - {src: package/wpd-pg@.service, dst: /usr/lib/systemd/system/wpd-pg@.service}
  - {type: dir, dst: /etc/wpd}
  - {type: config|noreplace, expand: true, src: "${ARCHIVE}/wpd.yaml", dst: /etc/wpd/wpd.yaml}
  - {type: config|noreplace, src: package/environment, dst: /etc/wpd/environment, file_info: {mode: 0600}}

  - {expand: true, src: "${ARCHIVE}/man/*", dst: /usr/share/man/man1/}
  - {expand: true, src: "${ARCHIVE}/completions/wpd.bash", dst: /usr/share/bash-completion/completions/wpd}
  - {expand: true, src: "${ARCHIVE}/completions/wpd.fish", dst: /usr/share/fish/vendor_completions.d/wpd.fish}
  - {packager: deb, expand: true, src: "${ARCHIVE}/completions/_wpd", dst: /usr/share/zsh/vendor-completions/_wpd}
  - {packager: rpm, expand: true, src: "${ARCHIVE}/completions/_wpd", dst: /usr/share/zsh/site-functions/_wpd}

  - {type: dir, dst: /usr/share/doc/wpd}
  - {expand: true, src: "${ARCHIVE}/*.md", dst: /usr/share/doc/wpd/}
  - {expand: true, src: "${ARCHIVE}/THIRD_PARTY_LICENSES.txt", dst: /usr/share/doc/wpd/}
  - {packager: deb, expand: true, src: "${ARCHIVE}/LICENSE", dst: /usr/share/doc/wpd/copyright}
  - {packager: rpm, type: license, expand: true, src: "${ARCHIVE}/LICENSE", dst: /usr/share/doc/wpd/LICENSE}

scripts:
  postinstall: package/postinstall.sh
  preremove: package/preremove.sh
  postremove: package/postremove.sh

overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [/usr/sbin/useradd, /usr/sbin/groupadd]

rpm:
  buildhost: localhost

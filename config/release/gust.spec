# Packs the files that package.py has staged, as they are.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio
%global _buildhost reproducible
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: gust
Version: %{gust_version}
Release: 1
Summary: %{gust_summary}
License: Apache-2.0
Conflicts: nats-server
AutoReqProv: no

%description
%{gust_description}

%install
cp -a "%{staged}/." "%{buildroot}"

%post
if command -v systemd-sysusers >/dev/null; then systemd-sysusers gust.conf; fi
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then systemctl disable --now gust.service; fi

%files
%dir /etc/gust
%config(noreplace) /etc/gust/gust.conf
/usr/bin/*
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/*
/usr/share/bash-completion/completions/*
/usr/share/doc/gust
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*

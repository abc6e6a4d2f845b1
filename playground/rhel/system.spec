# Tells rpm what the host has already, under RHEL's names.
Name: imitated-system
Version: 1
Release: %{build_number}
Summary: Imitation
License: MIT
Provides: glibc = 2.34, libgcc, libstdc++, libatomic, systemd, openssl, iproute, nftables, logrotate, bubblewrap
Provides: /bin/sh, bash, coreutils, diffutils, findutils, grep, gzip, sed, shadow-utils, tar, util-linux
Provides: /usr/bin/perl, perl(Errno), perl(IO::Handle), perl(POSIX), perl(Socket), perl(Time::HiRes)

%description

# As in RHEL's systemd package, an update restarts the marked units at its end.
%transfiletriggerpostun -P 10000 -- /usr/lib/systemd/system
systemctl daemon-reload && systemctl reload-or-restart --marked || :

%files

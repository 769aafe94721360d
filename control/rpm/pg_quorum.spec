# Packages for the PostgreSQL of PGDG on Red Hat Enterprise Linux and its rebuilds, from the archive of "make dist":
#
#     rpmbuild -tb --define 'pgmajorversion 17' pg_quorum-VERSION.tar.gz
#
# The paths of PostgreSQL come from pg_config, so that "make rpm-test" can build the packages on Debian.
%{!?pgmajorversion: %global pgmajorversion 15}
%{!?pg_config: %global pg_config /usr/pgsql-%{pgmajorversion}/bin/pg_config}
%{!?_unitdir: %global _unitdir %{_prefix}/lib/systemd/system}
%global firewalld_services %{_prefix}/lib/firewalld/services
%global pg_bindir %(%{pg_config} --bindir 2>/dev/null || echo /usr/pgsql-%{pgmajorversion}/bin)
%global pg_libdir %(%{pg_config} --pkglibdir 2>/dev/null || echo /usr/pgsql-%{pgmajorversion}/lib)
%global pg_sharedir %(%{pg_config} --sharedir 2>/dev/null || echo /usr/pgsql-%{pgmajorversion}/share)
%global pg_mandir %(%{pg_config} --mandir 2>/dev/null || echo /usr/pgsql-%{pgmajorversion}/share/man)

# Older minor releases can lose acknowledged commits: docs/configuration.md.
%global pg_minimum %{pgmajorversion}
%if %{pgmajorversion} == 15
%global pg_minimum 15.14
%endif
%if %{pgmajorversion} == 16
%global pg_minimum 16.10
%endif
%if %{pgmajorversion} == 17
%global pg_minimum 17.6
%endif

%global common_description %{expand:
The servers of a cluster watch each other. When the primary fails, a majority
elects the standby with the most WAL, and that server is promoted. No agent
runs beside the servers.}

Name:           pg_quorum
Version:        2.1.0
Release:        1%{?dist}
Summary:        High availability built into PostgreSQL
License:        PostgreSQL
Source0:        pg_quorum-%{version}.tar.gz
BuildRequires:  gcc
BuildRequires:  krb5-devel
BuildRequires:  libzstd-devel
BuildRequires:  make
BuildRequires:  openssl-devel
BuildRequires:  perl-core
BuildRequires:  postgresql%{pgmajorversion}-devel
BuildRequires:  systemd-rpm-macros
# For "make check".
BuildRequires:  diffutils
BuildRequires:  postgresql%{pgmajorversion}-server
BuildRequires:  tar

%description %{common_description}

%package common
Summary:        High availability built into PostgreSQL - shared files
BuildArch:      noarch

%description common %{common_description}

This package has the files that all PostgreSQL versions share: the manual, the
firewalld service, and files for Prometheus and Grafana.

%package -n pg_quorum_%{pgmajorversion}
Summary:        High availability built into PostgreSQL %{pgmajorversion}
Requires:       %{name}-common >= %{version}
Requires:       postgresql%{pgmajorversion}-server >= %{pg_minimum}
Requires(post): %{_sbindir}/update-alternatives
Requires(postun): %{_sbindir}/update-alternatives

%description -n pg_quorum_%{pgmajorversion} %{common_description}

This package has the extension and the command for PostgreSQL %{pgmajorversion}.

%package witness
Summary:        Third vote for a pg_quorum cluster of two servers
Requires:       %{name}-common >= %{version}
Requires(pre):  shadow-utils

%description witness %{common_description}

This package has the witness, which needs no PostgreSQL and stores no data.

%prep
%setup -q

%build
%make_build PG_CONFIG=%{pg_config} with_llvm=no all

%install
%make_install PG_CONFIG=%{pg_config} with_llvm=no
install -D -m 0644 -t %{buildroot}%{_mandir}/man1 build/pg_quorum.1
install -D -m 0644 -t %{buildroot}%{_datadir}/pg_quorum docs/monitoring/*
install -D -m 0644 -t %{buildroot}%{firewalld_services} control/rpm/pg_quorum.xml
install -D -m 0644 -t %{buildroot}%{_unitdir}/postgresql-%{pgmajorversion}.service.d control/rpm/pg_quorum.conf
install -D -m 0644 src/bin/completion/pg_quorum.bash %{buildroot}%{_datadir}/bash-completion/completions/pg_quorum
install -D -m 0755 -t %{buildroot}%{_bindir} build/bin/pg_quorum_witness
sed -e '1,2d' -e 's,@bindir@,%{_bindir},' src/witness/pg_quorum-witness.service >%{buildroot}%{_unitdir}/pg_quorum-witness.service
rm -r %{buildroot}%{pg_sharedir}/pg_quorum %{buildroot}%{pg_mandir}/man1/pg_quorum.1
touch %{buildroot}%{_bindir}/pg_quorum

%check
make PG_CONFIG=%{pg_config} with_llvm=no check

%post -n pg_quorum_%{pgmajorversion}
update-alternatives --install %{_bindir}/pg_quorum pg_quorum %{pg_bindir}/pg_quorum %{pgmajorversion}0

%postun -n pg_quorum_%{pgmajorversion}
if [ "$1" = 0 ]; then
    update-alternatives --remove pg_quorum %{pg_bindir}/pg_quorum
fi

# The same user as in the server package of PGDG, which may be installed later.
%pre witness
getent group postgres >/dev/null || groupadd -r -o -g 26 postgres
getent passwd postgres >/dev/null ||
    useradd -r -M -o -u 26 -g postgres -d /var/lib/pgsql -s /bin/bash -c 'PostgreSQL Server' postgres

%post witness
%{?systemd_post:%{systemd_post pg_quorum-witness.service}}

%preun witness
%{?systemd_preun:%{systemd_preun pg_quorum-witness.service}}

%postun witness
%{?systemd_postun_with_restart:%{systemd_postun_with_restart pg_quorum-witness.service}}

%files common
%license LICENSE
%doc README.md docs/*.md
%{_datadir}/pg_quorum
%{_datadir}/bash-completion
%{_mandir}/man1/pg_quorum.1*
%dir %{_prefix}/lib/firewalld
%dir %{firewalld_services}
%{firewalld_services}/pg_quorum.xml

%files -n pg_quorum_%{pgmajorversion}
%ghost %attr(0755,root,root) %{_bindir}/pg_quorum
%{pg_bindir}/pg_quorum
%{pg_bindir}/pg_quorum_witness
%{pg_libdir}/pg_quorum.so
%{pg_sharedir}/extension/pg_quorum*
%{_unitdir}/postgresql-%{pgmajorversion}.service.d

%files witness
%{_bindir}/pg_quorum_witness
%{_unitdir}/pg_quorum-witness.service

%changelog
* Sat Jan 09 2027 The pg_quorum developers <pg_quorum@example.org> - 2.1.0-1
- Release 2.1.

* Tue Jan 05 2027 The pg_quorum developers <pg_quorum@example.org> - 2.0.0-1
- Release 2.0.

* Mon Jan 04 2027 The pg_quorum developers <pg_quorum@example.org> - 1.9.0-1
- Release 1.9.

* Sat Jan 02 2027 The pg_quorum developers <pg_quorum@example.org> - 1.8.0-1
- Release 1.8.

* Fri Jan 01 2027 The pg_quorum developers <pg_quorum@example.org> - 1.7.0-1
- Release 1.7.

* Thu Dec 31 2026 The pg_quorum developers <pg_quorum@example.org> - 1.6.0-1
- Release 1.6.

* Tue Dec 29 2026 The pg_quorum developers <pg_quorum@example.org> - 1.5.0-1
- Release 1.5.

* Sat Dec 26 2026 The pg_quorum developers <pg_quorum@example.org> - 1.4.0-1
- First RPM packages.

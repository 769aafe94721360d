# PostgreSQL with pg_quorum: see docs/containers.md.  Build it in the top directory of the sources:
#
#   docker build -f control/container/Dockerfile -t pg-quorum:2.1-pg15 .

ARG DEBIAN_SUITE=bookworm

FROM debian:${DEBIAN_SUITE}-slim AS postgresql
ARG PG_MAJOR=15
ARG DEBIAN_FRONTEND=noninteractive

# The user ID is fixed, because volumes outlive images.  If Debian lacks this major release, it comes
# from the apt repository of the PostgreSQL project.
RUN groupadd --gid 999 postgres && \
    useradd --uid 999 --gid 999 --home-dir /var/lib/postgresql --shell /bin/bash postgres && \
    apt-get update && \
    apt-get install -y --no-install-recommends postgresql-common locales xz-utils zstd && \
    echo 'create_main_cluster = off' >>/etc/postgresql-common/createcluster.conf && \
    if [ -z "$(apt-cache madison "postgresql-$PG_MAJOR")" ]; then \
        apt-get install -y --no-install-recommends ca-certificates gnupg && \
        /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y; \
    fi && \
    apt-get install -y --no-install-recommends "postgresql-$PG_MAJOR" && \
    localedef -i en_US -f UTF-8 en_US.UTF-8 && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /etc/ssl/private/ssl-cert-snakeoil.key && \
    install -d -o postgres -g postgres -m 1777 /var/lib/postgresql/data /run/postgresql && \
    mkdir /docker-entrypoint-initdb.d
ENV PG_MAJOR=$PG_MAJOR PATH=/usr/lib/postgresql/$PG_MAJOR/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

FROM postgresql AS build
ARG DEBIAN_FRONTEND=noninteractive
WORKDIR /build

# The server's headers are only unpacked: their package depends on Clang, which the build does not use.
RUN apt-get update && \
    apt-get install -y --no-install-recommends gcc libc6-dev libkrb5-dev libpq-dev libssl-dev libzstd-dev make && \
    apt-get download "postgresql-server-dev-$PG_MAJOR" && \
    dpkg-deb --extract postgresql-server-dev-*.deb /
COPY Makefile ./
COPY control/*.mk control/pg_quorum* control/
COPY control/update control/update
COPY docs/command.md docs/
COPY docs/monitoring docs/monitoring
COPY src src
RUN make -s -j"$(nproc)" all && make -s install DESTDIR=/staging

FROM postgresql
ARG DEBIAN_FRONTEND=noninteractive
ARG PACKAGES=

# The poolers of the Helm chart run HAProxy and pgbouncer.  libnss-unknown gives every user ID a name,
# which initdb and peer authentication require.  It comes last, because adduser then finds no free ID.
RUN apt-get update && \
    apt-get install -y --no-install-recommends haproxy pgbouncer $PACKAGES && \
    apt-get install -y --no-install-recommends libnss-unknown && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
COPY --from=build /staging/ /
COPY control/container/pg_quorum-entrypoint control/container/pg_quorum-initdb /usr/local/bin/

# PGDATA is below the mount point, so that it can belong to any user ID.
ENV LANG=en_US.UTF-8 PGDATA=/var/lib/postgresql/data/pgdata
VOLUME /var/lib/postgresql/data
USER 999:999
EXPOSE 5432 7432 8008

# SIGINT requests a fast shutdown.  After SIGTERM, a standby would wait until its clients disconnect.
STOPSIGNAL SIGINT

# The check uses only builtins: the postmaster as process 1 would inherit the children of a check that timed out.
HEALTHCHECK --interval=5s --timeout=3s --start-period=2m \
    CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8008 && printf 'GET /readiness HTTP/1.0\\r\\n\\r\\n' >&3 && read -r _ status _ <&3 && [ $status = 200 ]"]
ENTRYPOINT ["pg_quorum-entrypoint"]
CMD ["postgres"]

<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>pg_quorum</short>
  <description>Traffic between the members of a pg_quorum cluster: PostgreSQL and the quorum port.</description>
  <port protocol="tcp" port="5432"/>
  <port protocol="tcp" port="7432"/>
</service>

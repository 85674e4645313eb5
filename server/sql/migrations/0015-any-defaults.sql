-- needs-server: 1
-- Makes results independent of the database's and the role's defaults, also for servers of earlier releases.

-- after the functions

create or replace trigger show_warnings before insert or update or delete on holdfast.intents
  when (current_setting('client_min_messages') = 'error') execute function holdfast.show_warnings();

create or replace trigger show_warnings before update on holdfast.leases
  when (current_setting('client_min_messages') = 'error') execute function holdfast.show_warnings();
